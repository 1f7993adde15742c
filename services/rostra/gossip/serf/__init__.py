"""Serf's layer of gossip: tags, user events, queries and leaving. Pure.

``serf``             handles Serf's messages and commands
``members``          members with tags and status
``merging``          applies a push-pull, in steps
``lamport``          Lamport clock
``ring``             recently seen events and queries, for deduplication
``events``           user events
``queries``          queries of this member and their responses
``query_responses``  responses of this member to queries
``key_queries``      changes to the keyring by query
``conflict``         vote on a name that two processes use
``departure``        the steps of a graceful leave
"""
