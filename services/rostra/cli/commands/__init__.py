"""One module a command. Each offers ``run(arguments) -> int``: parse the flags, ask the agent, print, return the exit code. The
short commands of a group share a module: ``run_create``, ``run_read`` and so on.

What goes wrong is raised as a ``RostraError``, which ``rostra.cli.main`` prints as one line.
"""
