"""The other servers of a log in etcd. Their leases show only that they reach etcd.

``pool``      what gossip shows of them
``contacts``  whether this server reaches them, so that it may lead
``entrance``  keeps a server out of the log of another cluster
"""
