"""The command line: Consul's commands over the HTTP API, and the entry point of the agent and its roles.

``entry``       the ``rostra`` command; ``image`` is the entry point of the container image
``main``        the table of commands; ``suggestions`` corrects an unknown one, and ``command_metadata`` lists all for ``completions``
``commands``    one module for each command, imported only when it runs
``flags``       parses flags; ``files`` and ``definitions`` read the files that they name
``http_api``    the HTTP client, on top of ``http_wire`` and ``failover``; ``console_data`` reads the data of the web console
``output``      prints tables and JSON; ``exits`` has the exit codes
``listings``    what the lists of sessions, failing checks and maintenance share
``acl``         what the commands for access control share
``kv``          what the commands for keys and locks share
``explain``     what ``rostra explain`` requests from its own agent
``operations``  backups, restarts and the rotation of secrets
``migration``   the checks before and after a migration from Consul
``processes``   the child processes of ``rostra lock`` and ``rostra up``

A client command needs only the standard library, so that it starts fast: no gRPC, no server, no msgspec. The modules that all commands
share also avoid ``argparse``, ``urllib`` and, at run time, ``typing``: together these take a quarter of the time of a command.
"""
