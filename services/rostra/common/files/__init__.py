"""Writes and locks files.

``durable``           writes files that survive a power failure; ``locks`` locks their directory
``disk_threads``      threads for file I/O; ``write_behind`` queues the latest write of each file for them
``memory_files``      in-memory files for secrets
``shared_directory``  locates rostra's files in a data directory that Consul has used
``earlier_data``      recognizes the data of a server that allowed requests by default
"""
