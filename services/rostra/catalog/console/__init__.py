"""The data of the web console, computed from the state on request.

``servicer``       ConsoleService
``change_lists``   lists of the latest changes; pure
``history``        the health of a service over time; pure
``rows``           services, nodes and instances with their health; pure
``row_cache``      caches the rows of all services and nodes until they change
``check_summary``  when the checks of each service and node last changed, for the first list
``transitions``    when each instance and node last changed its state
``window``         filters and sorts rows, and selects those on the screen; pure
``overview``       the current problems, worst first; pure
``impact``         what the failure of a node would affect; pure
``finder``         the best search results for a text; pure
``locks``          locked keys with their sessions; pure
``agentless``      counts the instances and sessions of virtual nodes
``unrun_checks``   counts the checks that no agent executes
``scans``          iterates over instances and keys without blocking the event loop
``messages``       converts rows to protobuf messages
"""
