"""Writes and locks files.

``durable``        writes files that survive a power failure; ``locks`` locks their directory
``disk_threads``   threads for work on files; ``late_writes`` keeps the last write of each file for them
``memory_files``   files for secrets, which are in no directory
``shared_directory``  where rostra's files are in a data directory of Consul
"""
