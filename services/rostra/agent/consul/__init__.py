"""The data directory of a Consul agent, in a move (docs/guides/operate/from-consul.md).

``files``          the format of its services, checks and heartbeats, known from the files that Consul 1.8.7 writes
``registrations``  reads all of them, and decides which ones rostra can take
``take_over``      makes rostra's part of the directory at the first start, and refuses starts that would lose data
``give_back``      the way back: replaces Consul's registrations with rostra's
"""
