"""Nodes, services and checks for clients.

``servicer``               CatalogService: one call for each read or write
``lists``                  the responses of its lists, whole or in pages; ``reads`` has their entries, pure
``instances``              the message of an instance
``service_views``          views of the store for forwarded service watches
``record_lists``           the lists of nodes, instances and checks, joined from fragments; ``forms`` has their order and messages
``repeated``               decides which of these lists keep their fragments
``inventory``              counts over all instances; pure
``wan_keys``               gossip keys of the WAN pool, for client agents
``registration_servicer``  RegistrationService: programs without an agent; their records are in ``programs``, pure
``maintenance_servicer``   MaintenanceService: maintenance of any node; ``maintenance_orders`` wait for its agent
"""
