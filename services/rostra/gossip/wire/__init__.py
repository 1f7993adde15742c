"""Codec of the gossip wire format (memberlist and Serf): pure functions from bytes to values and back.

Bytes from the network are untrusted until decoded. Every function here rejects invalid input with ``WireError`` and no other exception. Its
memory use is bounded by the constants in ``limits``.

``streams``        messages on TCP streams
``packets``        datagrams: checksum, compression, compound messages
``envelope``       label and encryption around both
``boxes``          AES-GCM
``lzw``            compression
``messages``       memberlist's messages
``serf_messages``  Serf's messages
``filters``        filters of queries
``tags``           tags of a member
``records``        structs as maps with named fields
``msgpack``        the msgpack dialect
``limits``         limits on the size of input
``address``        IP address and port of a member; ``versions`` are its protocol versions
``keyring``        the encryption keys of a pool
``work_queue``     splits long work into steps, so that the event loop is not blocked
``errors``         ``WireError`` and its reasons
"""
