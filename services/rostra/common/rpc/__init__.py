"""How roles call each other: gRPC over a socket, or within the process.

``handlers``            the methods of a role, with error conversion and metrics
``long_calls``          limits the bytes of long requests in calls that last
``request_lists``       counts the lists in a request before it is converted
``request_fields``      finds the field of a request that an error is about
``fields``              reads the descriptor of a field in every version of protobuf
``rates``               the rate limits of the process; ``rated_methods`` puts them in front of the methods of a door
``write_queue``         refuses the writes of clients that exceed the capacity of the cluster
``wrapping``            parts for other rules in front of the methods of a door
``who_may_call``        who may call each method at each kind of listener; ``gate`` enforces it
``intake``              limits the requests that a port reads before it has authorized them; ``intake_turns`` is its queue
``link_rules``          the methods and fields that may cross a link between clusters
``addressee``           refuses a call that is meant for another node or role
``failed_logins``       limits the rate of failed logins
``doors``               listeners that serve them on ports and unix sockets
``health``              ``grpc.health.v1``, which every door serves; ``reflection`` describes the services of a door
``forward``             serves methods of roles in other processes
``batches``             short calls, several in one message
``refused_peers``       logs peers that connect to the server port without speaking gRPC
``closed_connections``  the connections that a gRPC server has closed
``channels``            channels to other processes
``targets``             addresses in gRPC's form
``inprocess``           a channel within the process
``pipe``                one direction of a stream on that channel
``hello``               the first message of a stream in each direction
``status``              errors to status codes, and back; ``reasons`` names their causes for applications
``caller``              the token that the present task acts for
``followed_calls``      takes ``x-request-id`` and ``traceparent`` from a call, and puts the ID into its answer
``pages``               lists that are larger than a message
``fragments``           encoded records, which are concatenated to form a list
``deadlines``           many deadlines with one timer
``timeouts``            a timeout that can be extended each time it is due
``back_off``            the delay before the next attempt
``first_answer``        one request to several servers, for reads that must not wait for one that hangs
``gathering``           lets concurrent requests share a message to another process
``hold_time``           how long a request waits for a leader
``stream_tasks``        tasks that run beside the generator of a stream
``time_slices``         shares out the turns of the event loop: long work in slices, and a limit on short steps
``wake_ups``            keeps gRPC going while those turns are long
``until_first_ends``    runs the tasks of a stream until the first of them ends
"""
