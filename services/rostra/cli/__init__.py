"""The command line: Consul's verbs over Consul's public HTTP API, and the way into the agent and its roles.

``main`` holds the table of commands and dispatches; each command is a module of ``commands``, imported only when it is asked for.
What the ``acl`` commands share is in ``access_objects`` (the API), ``access_links`` (flags for rights), ``access_text`` (output) and
``access_commands``. The ``move`` commands have their work in ``moving``. ``snapshot_files`` opens a backup.
``image`` is the entry point of the container image. ``browser_login`` waits for the answer of a provider of single sign-on.
``rotation`` decides the steps of ``rotate all``. ``refused_entries`` and ``dns_names`` have what ``explain`` asks of its own agent.
``key_history`` serves the commands for old values of keys, and ``line_diff`` compares them.
A client command needs the standard library alone, so that it starts fast: no gRPC, no server, no msgspec. The modules that
all commands share also avoid ``argparse``, ``urllib`` and, at run time, ``typing``: together these take a quarter of the time of a command.
"""
