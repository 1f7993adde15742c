"""Migrates the data directory of a Consul agent to rostra, and back (docs/guides/operate/from-consul.md).

``files``          the format of Consul's service, check and heartbeat files, as Consul 1.8.7 writes them
``registrations``  reads all these files, and decides which ones rostra can import
``take_over``      creates rostra's subdirectory at the first start, and refuses starts that would lose data
``give_back``      the rollback: replaces Consul's registrations with rostra's
"""
