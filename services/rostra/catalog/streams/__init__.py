"""The long-lived streams of the agents.

``servicer``        CatalogStreamService: writes, watches and barriers
``messages``        converts between their messages and domain types
``writes``          starts the writes that arrive on a stream
``write_barrier``   holds them until the permissions are up to date
``pending_streams``       the line in which new Watch streams wait for their Hello
``watcher``         the state of one Watch stream
``watch_stream``    what one Watch stream sends, and in which order
``results``         the results of the writes on one stream
``backlog``         stops reading a stream whose responses or requests wait
``reports``         when each Watch stream is told how fresh the server is
``key_line``        lets barriers and discovery pass thousands of subscriptions of keys
``questions``       one service or node for a single read, without a subscription
``topic_lists``     ``ListTopic``: the pages of a large list as messages
``member_claims``   tells a listener whether its callers are admitted nodes
``older_watchers``  serves agents that do not notice a log that was put back
"""
