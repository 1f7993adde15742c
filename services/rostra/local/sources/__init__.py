"""Sources of services besides the configuration files (docs/design/local.md#sources). An agent imports only those that it uses.

``feed``                    what all sources share: receives their complete lists, and applies the differences to the state
``pods``                    Kubernetes: lists and watches; ``endpoints`` maps its Services and EndpointSlices to instances
``containers``              Docker and Podman: follows the engine's events
``container_surroundings``  queries the engine for related networks and containers; ``container_responses`` has the response types
``container_instances``     maps a container to instances, with ``container_endpoints`` (addresses), ``container_labels`` (Registrator) and
                            ``container_routes`` (Traefik)
``container_references``    chooses the Traefik provider that ``NAME@docker`` means
``container_clashes``       compares names and routes with those of all other containers in the catalog
``container_reach``         finds the instances of containers at whose address nothing listens
``container_pools``         adds the Traefik services that depend on other containers
"""
