"""The records of the catalog, with their derived indexes. Pure: no I/O and no clock.

``store``          all records, in ``tables`` and ``key_groups``; with ``session_table``, ``query_table`` and ``access_tables``
``key_store``      the KV store, in ``sorted_records``; with ``key_locks``, ``deletions`` and ``key_names``
``key_history``    the earlier versions of keys; ``history_sizes`` counts their bytes
``virtual_index``  counts and changes of virtual nodes, which hold the instances that were registered without an agent
``usage``          counts the instances by kind
``record_types``   registry: one row for each type of record
``untracked``      hides dictionaries from the garbage collector
``moment``         the log index and time at which a command is applied
``undo``           the topics that a command touches, and how to undo it
``effects``        the changes of nodes, instances and checks by a command, as they are shown to users
``changes``        the latest of these effects, outside the replicated state; ``health_summary`` derives health states for the web console
``topic_types``    registry: one row for each type of topic
``topic_walks``    reads a large topic in short steps
``forgotten``      upper bounds for the indexes of old deletions of keys and topics
``topic_indexes``  the log index at which each topic last changed
``visibility``     which entries of a topic a caller may see
"""
