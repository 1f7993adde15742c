"""The server side of the long-lived Write and Watch streams that agents open to the catalog.

``servicer``                implements CatalogStreamService: writes, watches and read barriers
``messages``                converts between the protobuf messages and domain types
``writes``                  authorizes and proposes the writes that arrive on a stream
``write_barrier``           delays those writes until the permissions are up to date
``pending_streams``         the queue in which new Watch streams wait to be accepted
``watcher``                 the state of one Watch stream
``watch_stream``            decides what one Watch stream sends, and in which order
``results``                 collects the results of the writes on one stream
``backlog``                 stops reading a stream that has too many waiting requests or responses
``reports``                 schedules the heartbeats that report the server's freshness on each Watch stream
``key_subscription_queue``  queues bulk subscriptions to keys, so that barriers and service discovery can overtake them
``one_shot_reads``          reads one service or node without a subscription
``topic_lists``             implements ``ListTopic``, which streams a large list in pages
``member_claims``           checks for a listener whether its callers are admitted nodes
"""
