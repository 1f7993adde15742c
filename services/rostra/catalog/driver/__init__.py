"""The asyncio shell around the state machine: proposes commands to the log, and applies the committed ones.

``duplicate_ids``    rejects a write that takes another machine's name or ID, before it enters the log
``kept_results``     preserves a runner's result when an unchanged check is registered again, before it enters the log
``node_operations``  makes a transaction's writes find a node by its name, before they enter the log
``command_writer``   proposes commands to consensus, and completes them when this catalog has applied them
``driver``           receives committed entries from consensus and applies them
``discarded``        frees large numbers of removed keys gradually
``replay``           builds the state from a log once, for a server that has not started
``replaced_log``     checks on each reconnection that consensus still has the log from which the state was built
``handover``         reports the applied index to consensus, and sends it snapshots
``read_rounds``      waits until the state is as fresh as a read requires
``leadership``       the current leader, as consensus reports it
``configurations``   the current Raft configuration
``state_age``        the time since the state was last known to have every committed entry
``fencing``          raises the indexes after a recovery without a backup, and holds back locks until then
``lock_history``     the file that says whether the cluster has granted a lock
``log_time``         detects jumps of the wall clock, and a log whose date is in the future
"""
