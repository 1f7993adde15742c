"""Support for a process whose node runs its other roles in other processes, possibly on other hosts (docs/design/processes.md).

``identity``        ties a process without gossip to its node; ``identity_search`` finds that node at startup
``identity_rules``  the decisions for those two modules: start, wait, restart or refuse
``missing_flags``   names the flag that a process lacks to reach another one
``wrong_flags``     stops a process whose flag points to the wrong node or role
``loopback_node``   stops a process that serves the network for a node that is on loopback by default
``announced_port``  checks that a server can be reached at the port that it announces
``role_links``      checks the connections to consensus and the catalog on other hosts
``dev_directory``   the directory in which the processes of a development node find each other
``without_local``   what the gateway serves on a node that does not run local; ``node_record`` registers such a node
``no_runner``       warns that such a node runs no external checks
``log_disk``        measures the free space of a Raft log whose process does not run local
"""
