"""The agent process: selects, builds and connects the roles, runs them, and leaves the cluster. Its settings come from ``rostra.config``.

``main``         the life of a process: load, identify, build, run, stop; with ``banner``, the text at start
``tls``          certificates for channels and listeners
``signals``      handlers of SIGINT, SIGTERM, SIGHUP, SIGUSR1 and SIGUSR2
``reloading``    passes changed settings to their readers; ``file_watch`` reloads when a file changes
``syslog``       sends the log to syslog
``directory``       the data directory: locks and the node ID
``shared_ports`` lets several gateways, or DNS services, serve the same ports
``admission``    ``-init`` and ``-invite``: how a node gets its certificate, gossip key and token, and renews the certificate
``consul``       takes over the data directory of a Consul agent, and gives it back
``wiring``       channels between the roles: in this process or to an address
``compose``      the entry point of each service; ``context`` is what these builders take and return
``listeners``        builds the internal gRPC listeners
``upstream``     how this process finds and asks servers
``replica``      DNS and the gateway without a node
``watch_gateway`` the HTTP API for watches, if the gateway role is in another process
``node``         how the processes of a node know and reach each other
``layout``       starts without gossip, names a missing flag, and reads through the announced port
``tokens``       the tokens that the agent acts for
``process``      starts all roles in order, runs them, stops them in reverse
``housekeeping`` the slow timer; open files, lag of the event loop, garbage
``vitals``       reports if changes wait, views are old or ports are closed; ``own_ports`` finds the ports
``first_start``  keeps a new server from warning while it waits for the others
``full_ports``   reports the ports that are at their connection limit
``workers``      further processes that answer DNS
``supervision``  notifies the service manager (systemd); ``sandbox`` reports if its sandbox falsifies script checks
``control``      what AgentService can do with the process: information, join, leave, reload; with ``host``, facts about the machine
``departure``    how a server leaves Raft without losing a write
"""
