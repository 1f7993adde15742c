"""The rows of the table of settings, one module for each group: ``own`` (what only rostra has), ``identity``, ``server``, ``discovery``,
``listeners``, ``telemetry``, ``security``, ``backup``; ``definitions`` has the fields of services and checks."""
