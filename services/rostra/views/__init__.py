"""In-memory copies of catalog data in each process, kept up to date over a stream: the read path of the roles (docs/architecture.md, "A
read").

A *topic* is a part of the catalog that can be watched, and a *view* is the copy of one. The *hub* manages all views of a process.

In data flow order, from the catalog to a reader:

``failover``       chooses the server
``streams``        the Watch stream and the Write stream to that server
``subscriptions``  the topics on the Watch stream; each fills a ``view``
``one_shot_view``  the result of a read without a subscription, which replaces a view until the name is read again
``barriers``       many reads share one proof of freshness; ``applied_index`` waits until a log index is applied
``read_rules``     whether a view or the catalog serves a read
``reads``          finds the view for a read, and serves the reads that must wait
``outages``        fails those reads if no leader confirms the views
``access``         what each token may see and do
``writer``         sends a write, and waits until the views show it
``sweeper``        releases the topics that are no longer read
``health``         whether a server confirms the views
``hub``            builds these parts, which the roles use through the interfaces in ``reader``; with its ``limits`` and ``metrics``
``link_hub``       the hub of a linked cluster
``preloader``      keeps the views of all nodes and services, for a server's separate DNS
``instances``      the instances of a service as gRPC responses, for watches and for stale or blocking reads
``query_results``  reuses the results of prepared queries, which have no view
``elections``      leader election for the gRPC method ``Elect``
``key_progress``   when a gRPC watch of keys sends a progress message
``servers``        all other requests to the servers: which one gets a request, how long it is held, and whether it is repeated
"""
