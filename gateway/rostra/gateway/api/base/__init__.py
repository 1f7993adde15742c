"""Code that all endpoints share.

``route``               a route, and the routing table
``permissions``         the permissions that a route needs
``endpoint_group``      the base class for a group of endpoints
``upstreams``           interfaces of the services that the endpoints call
``versions``            what a response depends on, so that it can be reused
``commands``            endpoints that write a single command; ``rejected_writes`` has the status for a command that the catalog rejects
``messages``            converts protobuf responses to JSON fields
``last_results``        serves ``?cached`` while no server responds
``remote_datacenters``  ``?dc=``
"""
