"""The child processes of ``rostra lock`` and ``rostra up``.

``child``          runs a child process; ``child_guard`` stops it even if the command is killed
``process_group``  the processes of ``rostra up``
``local_cluster``  a cluster on this machine; ``node_control`` stops and starts its nodes
"""
