"""How roles call each other: gRPC over a socket, or within the process.

``handlers``        the methods of a role, with error conversion and metrics
``long_calls``      limits the bytes of long requests in long-running calls
``request_lists``   counts the lists in a request before it is converted
``request_fields``  finds the field of a request that an error is about
``wrapping``        helpers that put further checks in front of a listener's methods
``health``          ``grpc.health.v1``, which every listener serves
``batches``         short calls, several in one message
``channels``        channels to other processes
``targets``         addresses in gRPC's form
``inprocess``       a channel within the process
``pipe``            one direction of a stream on that channel
``hello``           the first message of a stream in each direction
``status``          errors to status codes, and back; ``reasons`` names their causes for applications
``caller``          the token that the current task acts for
``pages``           lists that are larger than a message
``fragments``       encoded records, which are concatenated to form a list
``first_response``  one request to several servers, for reads that must not wait for one that hangs
``leader_calls``    ends the calls that wait at a former leader
``hold_time``       how long a request waits for a leader
"""
