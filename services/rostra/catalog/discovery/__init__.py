"""Serves nodes, services and checks to clients.

``servicer``               CatalogService: one call for each read or write
``record_lists``           the lists of nodes, instances and checks, concatenated from encoded records
``forms``                  the sort order and messages of these lists
``repeated_lists``         decides which of these lists cache their encoded records
``lists``                  the other lists, whole or paginated
``reads``                  reads the entries of a list from the store; pure
``instances``              converts an instance to its message
``service_views``          views of the store for forwarded service watches
``inventory``              the summary of each service; pure
``wan_keys``               repeats gossip key changes between the LAN and WAN pools
``registration_servicer``  RegistrationService, for applications without an agent
``applications``           the records of such an application; pure
``maintenance_servicer``   MaintenanceService: sets maintenance mode on any node
``maintenance_orders``     holds such a request until the node's agent has fetched and executed it
"""
