"""The gateway role: Consul's HTTP API in front of rostra's services (docs/design/gateway.md).

A request takes one of four ways through the gateway, the cheapest that can answer it. Each was added for a measured gain, and
tests/unit/gateway/test_ways.py checks that all four send the same bytes:

1. **Memo**: the head is known byte for byte. ``protocol`` finds its prepared read without a parser.
2. **Catalog read**: ``protocol`` parses the request, and ``cycles.ReadCycle`` answers from the views, without a task if possible. For
   single keys, ``key_gets.KeyCycle`` does the same with the catalog.
3. **Write**: ``protocol`` collects the body, and ``handling.WriteCycle`` runs the endpoint, without ASGI.
4. **Application**: ``cycles.ApplicationCycle`` passes everything else to ``app``, through ASGI and Starlette.

From the socket to the endpoint:

``role``                builds the gateway from its parts
``settings``            its settings and limits
``sockets``             the listening sockets
``door``                state that all connections share
``protocol``            one connection: parser, memo, order of answers, limits
``heads``               checks of a request head; ``body_limits`` are those of its body
``rated_paths``         which requests count for the rate limits
``cycles``              one request and its answer, by way 1, 2 or 4
``handling``            one request and its answer, by way 3
``commands``            endpoints whose work is one command, and their way to the catalog of this process without a task
``known_writes``        recognizes writes with the headers of an earlier one, without the parser
``app``                 the ASGI application, and the rules for each request
``browsers``            what web pages may request
``routes``              the table of all endpoints
``request``             a parsed request, and the common parameters
``request_token``       the token that a request carries; ``guard`` finds what it may do
``unserved``            answers for Consul's endpoints that rostra does not have yet

Catalog and health reads:

``catalog``             the endpoints: from a request to a prepared read
``remote_datacenters``  the same endpoints for ``?dc=``
``read``                a prepared read
``batches``             reads that share a barrier
``reads``               the answer to a read: cached, rendered at once, or in slices
``resultsets``          the current answer to each read, and its index
``slices``              renders slow answers without blocking the loop
``parking``             blocking queries that wait
``lookups``             selects and orders the records of an answer
``fragments``           the JSON of one record, kept by its view
``records``             the JSON objects, in Consul's order and spelling; with ``check_fields``, the fields that checks have everywhere

Keys, sessions and transactions:

``keys``                the endpoints of ``/v1/kv``
``key_requests``        from a request to an operation on a key
``key_gets``            single keys, from the catalog
``key_lists``           lists of keys, from the catalog and in parts
``key_lookups``         the same and sessions from views, for blocking queries
``key_values``          the JSON of keys
``sessions``            the endpoints of ``/v1/session`` that write
``session_requests``    from a body to a session; ``session_records`` is the JSON of sessions
``transactions``        ``/v1/txn``
``transaction_requests``  from a body to a transaction

Prepared queries:

``queries``             the endpoints of ``/v1/query``
``query_requests``      from a body to a query; ``query_records`` is the JSON of queries and of what they find

Access control:

``acl``                 the endpoints of ``/v1/acl``
``agent_tokens``        ``/v1/agent/token``
``acl_requests``        from a body to a record; ``acl_records`` is the JSON of records
``acl_logins``          login and logout
``acl_questions``       what a token may do, and why
``acl_templates``       templated policies
``request_rights``      the rights that each endpoint needs, for explanations

Other endpoints:

``bodies``              decodes the JSON body of a write
``payloads``            the bodies, in Consul's spelling
``registrations``       from bodies to domain values
``writes``              ``/v1/catalog/register`` and ``deregister``
``local``               services and checks of this agent
``agent``               the agent itself, and its members
``events``              ``/v1/event``
``members``             members as Consul shows them
``agent_metrics``       ``/v1/agent/metrics``
``status``              ``/v1/status``
``datacenters``         ``/v1/catalog/datacenters``
``coordinates``         ``/v1/coordinate``
``node_coordinates``    collects the coordinates, and notes when they change
``autopilot``           ``/v1/operator/autopilot``
``keyring``             ``/v1/operator/keyring``
``raft``                ``/v1/operator/raft``
``snapshot``            ``/v1/snapshot``
``dns_over_https``      ``/dns-query``
``console``             the web console: its page and its files
``openapi``             the API description, and the page at ``/``
``responses``           the responses in the API description
``upstreams``           interfaces of the services that the endpoints call

The package ``console`` has ``/v1/console`` and the web console.

From the answer to the wire:

``encoding``            JSON as Consul writes it
``compression``         gzip
``answer``              an answer, and its bytes
``busy_poll``           keeps the loop awake between quick requests
``request_log``         logs each answered request
``metrics``             the metrics of the gateway
"""
