"""Evaluates the status of a node and its cluster, for ``rostra status`` and the console. A *verdict*
is one item of ``rostra status``: a state, a description, and advice. The endpoint that passes in the facts is ``console.status``.

The gateway evaluates it, so that both report the same problems. There is no test write, which would cost one log entry per node and
interval.

``verdicts``       turns the facts into verdicts
``backups``        the verdict on whether the newest backup could restore the cluster
``troubles``       the verdicts on problems that processes and other nodes report about themselves
``own_node``       the verdicts on what the leader has concluded about this node, and on its maintenance
``split_servers``  the verdict on the disks of a server that runs as several processes
``versions``       the verdict on peers that are too old
``runners``        the verdict on whether any agent runs the checks of external nodes
``certificates``   the certificates that expire soon
``cluster``        describes the health of the servers in words
``roles``          the roles of each server, as far as other nodes know them
``role_reports``   queries the servers for their roles
"""
