"""A client that reads from the API of Kubernetes, for ``provider=k8s``, for pods in the catalog, and for servers in pods.

``kubeconfig``    where the API is, and with which credentials
``api``           reads, lists and watches
``stateful_set``  whether a stopped pod will return
"""
