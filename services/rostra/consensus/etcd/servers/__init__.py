"""What a server of the etcd backend knows about the other servers. Their leases prove only that they reach etcd, not each other.

``pool``           the other servers as gossip shows them
``contacts``       whether this server can reach them, which it must in order to lead
``cluster_guard``  keeps a server from using the log of another cluster
"""
