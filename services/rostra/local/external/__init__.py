"""Runs the checks of nodes without an agent (docs/design/local.md#external-nodes). Only a *runner*, an agent that is configured to run
them, imports this package.

``driver``    asyncio shell: registers the runner, watches its nodes, and passes their checks to the core and to ``CheckRuns``
``share``     which nodes belong to this runner
``rules``     which checks may run, and which addresses they may call
``core``      the checks with their last results, and what is due to be written, sans-I/O
``reporter``  writes results to the catalog, and removes services that stay critical
"""
