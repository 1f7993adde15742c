"""The asyncio shell of the state machine: the way of a command to the log and back.

``duplicate_ids``   refuses a write that takes the name or the ID of another machine, before it is in the log
``kept_results``    puts a runner's result into the registration of an unchanged check, before it is in the log
``node_operations`` makes a transaction's writes find a node by its name, before they are in the log
``command_writer``  proposes commands to consensus, and answers them when this catalog has applied them
``author_gate``     whether commands get their author
``driver``          receives committed entries from consensus and applies them; ``discarded`` frees old keys
``replay``          builds the state of a log once, for a server that has not started
``replaced_log``    before each new attachment: whether consensus still has the log that the state was made of
``handover``        reports the applied index to consensus, and sends it snapshots
``read_rounds``     waits until the state is as fresh as a read demands
``leadership``      the current leader, as consensus reports it; ``configurations`` has the servers
``state_age``       the time since the state was last known to have every committed entry
``log_time``        notices steps of the wall clock, and a log that is dated ahead
"""
