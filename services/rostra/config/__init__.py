"""Reads the configuration from flags, environment variables and files in Consul's style, and returns one frozen ``Settings``.

``load``             entry point: reads all sources, applies the rules, reports all problems together
``node_review``      the same for all processes of a node
``key``              one row of the table of settings; the package ``rows`` defines them all, and ``keys`` joins them
``flags``            command line and environment variables
``files``            configuration files and directories
``definitions``      services and checks in configuration files
``values``           checks and converts one value
``raw_values``       values before the merge, with their origins, and all problems and warnings
``merged``           merges the values of all sources
``repeated_ids``     rules for services and checks with the same ID
``replica``          rules for a process with ``-servers``
``admission``        rules for a node that has its identity from ``-init`` or ``-invite``
``layouts``          rules for processes on a different host from gossip
``roles``            rules for roles, upstreams and role listeners
``etcd``             rules for a log on etcd
``rules``            rules for node, domains, HTTP, server, data directory and watches
``network``          rules for addresses and ports
``addresses``        address templates, and the addresses of this machine
``tls``              rules for the ``tls`` block; ``cipher_suites`` reads its lists of cipher suites
``lone_server``      rules for a server without TLS and without a gossip key
``public_grpc``      keeps the gRPC port as closed as the HTTP API
``access``           rules for the ``acl`` block and its old names; ``audit`` has those for the ``audit`` block
``console``          rules for the ``ui_config`` block and its old names
``strict_defaults``  names the defaults that are stricter than Consul's
``settings``         the result: typed, frozen settings for the composition
``effective``        the effective configuration as text and JSON
``help``             the text of ``-h``
"""

from rostra.config.load import Loaded, Review, load, review
from rostra.config.settings import Settings

__all__ = ["Loaded", "Review", "Settings", "load", "review"]
