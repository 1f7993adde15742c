"""Views of the catalog in each process, kept up to date over a stream: the read path of the roles (docs/architecture.md, "A read").

In the order of the data, from the catalog to a reader, and back for writes:

``failover``          which server of ``upstreams`` is used, and when it is left; ``preference`` is the one that it likes best
``home_failover``     the same for a server's separate services, which prefer their ``home``, the server's own catalog
``failover_driver``   opens and closes the streams that it wants; all other calls follow its ``connection``
``activity``          whether requests use the hub, or it is idle
``watch_driver``      the asyncio shell of the Watch stream
``subscriptions``     the topics and questions on the stream, and kept answers; each fills a ``view``, this process's copy of a topic
``answer``            what stands for a view until a name is read again; ``questions`` are the reads that wait for it without a task
``causes``            why no catalog serves this process, for the errors of requests
``barriers``          many reads share one proof of freshness; ``applied_index`` waits until a log index is applied
``topic_resolver``    finds the view for a name; ``node_names`` decides when the node list answers for single nodes
``preloader``         keeps the views of all nodes and services, for a server's separate DNS
``waiting_readers``   blocking reads, which wait for a view to change
``token_watch``       what the catalog says about the tokens in use, apart from the topics
``callers``           what each token may see and do in this process; ``limited_reader`` reads the views with its rights
``senders``           which callers a gRPC port exempts from reading in turns
``agreement``         whether access control is on, by the word of the catalog; refuses a catalog that lacks it
``hub``               what the roles use, through the interfaces in ``reader``; with its ``limits`` and ``metrics``
``link_hub``          the hub of a linked cluster, whose rights depend on the token in this one
``key_progress``      when a gRPC watch of keys sends a progress message
``instances``         the instances of a service as gRPC responses, for watches and for stale or blocking reads
``write_driver``      the asyncio shell of the Write stream; ``writes`` are the pending ones
``servers``           all other requests to the servers: which one is asked, how long a request is held, and whether it is repeated

All modules are pure except ``hub``, ``servers``, the three drivers, ``connection``, ``token_watch``, ``callers``, ``waiting_readers``,
``questions``, ``preloader``, ``link_hub``, ``key_progress``, ``instances`` and ``applied_index``.
"""
