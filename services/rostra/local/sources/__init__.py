"""Sources of services beside the configuration files (docs/design/local.md#sources). An agent imports only those that it uses.

``feed``              what all sources share: takes their complete lists, and applies the differences to the state
``pods``              Kubernetes: lists and watches; ``endpoints`` maps its Services and EndpointSlices to instances
"""
