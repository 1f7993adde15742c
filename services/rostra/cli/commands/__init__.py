"""One module a command. Each offers ``run(arguments)``: parse the flags, ask the agent, print. It returns the exit code, or nothing for 0.
The short commands of a group share a module: ``run_create``, ``run_read`` and so on.

What goes wrong is raised as a ``RostraError``, which ``rostra.cli.main`` prints as one line.
"""
