"""The code that all servicers of the catalog share.

``parts``              the objects that a servicer receives
``servicer``           the base class that holds them
``read_service``       waits until the state is fresh and, for a blocking query, for a change
``write_service``      authorizes and proposes the writes of clients
``idle_commands``      keeps writes without effect out of the log; pure
``key_reads``          reads keys, lists of keys and read-only transactions; pure
``transaction_reads``  filters a transaction's results by the caller's permissions; pure
``leader_channel``     the connection from a follower to the leader
"""
