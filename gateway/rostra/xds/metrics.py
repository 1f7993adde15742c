"""Metrics of xDS. The number of streams is in ``rostra_rpc_open_streams``."""

from typing import Final

from prometheus_client import Counter, Gauge

NAMES: Final = Gauge("rostra_xds_names", "Names whose endpoints gRPC clients watch, counted once per client zone and token")
PUSHES: Final = Counter("rostra_xds_pushes", "Endpoint lists sent to gRPC clients")
REFUSALS: Final = Counter("rostra_xds_refusals", "Responses that gRPC clients rejected; they continue with the last valid one")
UNUSABLE: Final = Counter("rostra_xds_unusable_instances", "Instances excluded because gRPC clients cannot use their address or port")
