"""Sockets, name resolution and outgoing HTTP requests.

``listening``      binds sockets; ``accepting`` takes their connections, within ``port_budgets``
``sending``        detects a client that has stopped reading
``name_lookup``    resolves host names, each in a thread of its own
``client_tls``     TLS contexts for clients
``urls``           origins, international host names and the targets of redirects
``http_exchange``  an HTTP request and its response, for checks and logins
``http_route``     connects to a login provider or Kubernetes, directly or by proxy; ``proxies`` chooses the proxy
"""
