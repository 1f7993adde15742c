"""The logic of the service and check API that is shared by agents and virtual nodes (catalog nodes without an agent).

``rules``     validation, defaults and error texts
``guard``     the permissions that a request needs
``messages``  parses the requests, and builds the list responses
``unknown``   the warning about a deregistration of an unknown ID
"""
