"""The server side of gRPC: listeners, and the rules that they apply to each call.

``grpc_listener``       serves gRPC methods on ports and unix sockets
``who_may_call``        who may call each method at each kind of listener; ``gate`` enforces it
``intake``              limits the requests that a port reads before it has authorized them; ``intake_turns`` is its queue
``call_limits``         limits the open calls of a port, separately for each kind of call
``link_rules``          the methods and fields that may cross a link between clusters
``addressee``           refuses a call that is meant for another node or role
``failed_logins``       limits the rate of failed logins
``rates``               the rate limits of the process; ``rate_limited_methods`` applies them to the methods of a listener
``write_queue``         refuses client writes that exceed the capacity of the cluster
``traced_calls``        reads ``x-request-id`` and ``traceparent`` from a call, and returns the ID in its response
``forward``             serves methods of roles in other processes
``failed_handshakes``   logs connections that a port refuses during the TLS handshake
``refused_peers``       logs peers that connect to the server port without speaking gRPC
``closed_connections``  finds the connections that a gRPC server has closed
``reflection``          describes the services of a listener
"""
