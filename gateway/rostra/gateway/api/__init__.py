"""The endpoints of Consul's HTTP API, one directory for each subject. Each exports its ``routes``.

``base``       routes, permissions and the base class of all endpoints
``discovery``  ``/v1/catalog`` and ``/v1/health``
``kv``         ``/v1/kv``, ``/v1/session`` and ``/v1/txn``
``queries``    ``/v1/query``
``acl``        ``/v1/acl``
``operator``   ``/v1/operator``, ``/v1/status``, ``/v1/snapshot`` and ``/v1/coordinate``
``agent``      ``/v1/agent``, ``/v1/event`` and ``/dns-query``
"""
