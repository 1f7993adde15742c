"""What all servicers of the catalog share.

``parts``           the objects that a servicer gets; ``servicer`` is the base class that holds them
``read_service``    waits until the state is fresh and, for a blocking query, for a change
``write_service``   authorizes and proposes the writes of clients; ``idle_commands`` keeps those without effect out of the log, pure
``key_reads``       the responses to reads of keys and sessions; ``transaction_reads`` has the results of transactions; pure
``leader_channel``  how other servers reach the leader
"""
