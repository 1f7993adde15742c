"""What a process needs if the other roles of its node may be on other hosts (docs/design/processes.md).

``identity``       ties a process without gossip to its node; ``identity_search`` finds that node at the start
``identity_rules`` the decisions of those two: start, wait, restart or refuse
``missing_flags``  names the flag that a process lacks to reach another one
``wrong_flags``    stops a process whose flag leads to another node or role
``announced_port`` a server reads through the port that it announces
``role_links``     checks the connections to consensus and the catalog on other hosts
``dev_directory``     the directory in which the services of a development node find each other
``without_local``  what the gateway serves on a node that does not run local; ``node_record`` registers such a node
``no_runner``      warns that such a node runs no external checks
``log_disk``       the free space of a log that is apart from the role local
"""
