"""Builds the roles of a process from its settings.

``composition``  calls the builders in order
``telemetry``    builds what sends the metrics
``node``         builds what connects the processes of a node
``pools``        settings of the gossip role
``first_index``  the index at which this server would begin a log
``etcd``         the consensus role with its log on an etcd cluster, its password and certificates, and a former Raft log
``admission``    builds the admission port, and the catalog's settings for admission
``catalog``      builds the catalog role
``answering``    builds the views, and the roles that answer from them: local, dns and gateway
``replica``      builds what takes the place of gossip and local in a process without a node
``dns``          settings of the dns role; ``gateway`` has those of the gateway
"""
