"""The log and the snapshots on disk.

``storage``         interface of the log store, and a store in memory
``storage_thread``  group commit in a thread
``disk_store``      the log store on disk: a journal for small writes, and LMDB
``journal``         a file of records, each on disk with one sync
``lmdb_store``      the log in LMDB; ``lmdb_file`` is its file, which it can shrink
``check``           checks the log store before it is used
``snapshots``       snapshots as files; ``snapshot_files`` is the access to them from the event loop
``recovery``        manual recovery with ``peers.json``
``later_start``     a log that does not start at index 1
"""
