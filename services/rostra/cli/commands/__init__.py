"""One module for each command. Its function ``run(arguments)`` parses the flags, calls the agent and prints the result.

``run`` returns the exit code, or None for 0. The short commands of a group share a module: ``run_create``, ``run_read`` and so on. Failures
are raised as ``RostraError``, which ``rostra.cli.main`` prints as one line.
"""
