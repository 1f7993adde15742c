"""A client that reads from the API of Kubernetes, for ``provider=k8s`` and for pods in the catalog.

``kubeconfig``  where the API is, and with which credentials
``proxies``     which proxy leads there
``api``         lists and watches
"""
