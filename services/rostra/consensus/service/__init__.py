"""Implements the gRPC ConsensusService on top of an *engine*, which is either the Raft backend or the etcd backend.

``servicer``     proposals, reads, attached state machines, membership
``engine``       the interface of the log behind the service; ``view`` is one server's local state of it
``responses``    the responses of one stream, in the order in which the work completes
``read_rounds``  read rounds of one ReadIndex stream
``proposals``    proposals whose outcome is not known yet
``attachments``  the attached state machines; ``attachment`` delivers the log to one of them
``fitness``      compares the connectivity of all servers, and confirms the failures that gossip reports
``succession``   makes a stalled leader transfer leadership; ``stalls`` detects stalls, without I/O
``tickets``      secrets that prove that a caller is a server
``convert``      consensus values to protobuf messages and back
``limits``       limits of an engine
``watch``        a value whose changes can be watched
``metrics``      Raft metrics under Consul's names
``report``       log messages and ``rostra info``
"""
