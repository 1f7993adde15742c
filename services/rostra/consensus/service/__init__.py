"""ConsensusService, for any engine.

``servicer``     proposals, reads, attached state machines, membership
``engine``       the interface of the log behind the service; ``view`` is what a server knows of it
``responses``      answers of one stream, in the order in which the work is completed
``read_rounds``  read rounds of one ReadIndex stream
``proposals``    proposals whose outcome is not known yet
``attachments``  the attached state machines; ``attachment`` delivers the log to one of them
``fitness``      compares the links of all servers, and confirms the failures that gossip reports
``succession``   a leader without progress hands over; ``stalls`` measures the progress, pure
``tickets``      prove that a caller is a server
``convert``      consensus values to protobuf messages and back
``limits``       limits of an engine
``watch``        a value whose changes can be watched
``metrics``      Raft metrics under Consul's names
``report``       log messages and ``rostra info``
"""
