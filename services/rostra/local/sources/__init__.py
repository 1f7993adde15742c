"""Sources of services beside the configuration files (docs/design/local.md#sources). An agent imports only those that it uses.

``feed``              what all sources share: takes their complete lists, and applies the differences to the state
``pods``              Kubernetes: lists and watches; ``endpoints`` maps its Services and EndpointSlices to instances
``containers``        Docker and Podman: follows the engine. ``container_instances`` maps a container to instances, ``container_labels``
                      reads its labels, and ``container_answers`` has the engine's answers
``container_reach``   finds the instances of containers at whose address nothing listens
"""
