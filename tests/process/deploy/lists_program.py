"""A program for the stubs of version 0.4. Prints their file, and then the lists of the node and the service ``wide`` at ``HOST:PORT``."""

import re
import sys

import grpc

from rostra.v1 import catalog_pb2 as catalog
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub

print(catalog.__file__)
with grpc.insecure_channel(sys.argv[1]) as channel:
    stub = CatalogServiceStub(channel)
    for response in (
        stub.ListNodes(catalog.ListNodesRequest(options={"filter": "Node == wide"})),
        stub.ListServices(catalog.ListServicesRequest()),
        stub.ListInventory(catalog.ListInventoryRequest(options={"filter": "Service.Service == wide"})),
        stub.ListServiceInstances(catalog.ListServiceInstancesRequest(service="wide")),
        stub.ListNodeServices(catalog.ListNodeServicesRequest(node="wide")),
        stub.ListChecks(catalog.ListChecksRequest(service="wide")),
        stub.ListChecks(catalog.ListChecksRequest(node="wide")),
        next(stub.WatchServiceInstances(catalog.WatchServiceInstancesRequest(service="wide"))),
    ):
        response.ClearField("meta")
        response.DiscardUnknownFields()
        print(re.sub(r"(_index|_ns|_ms): \d+", r"\1", str(response)))
