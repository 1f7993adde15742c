"""The agent process: selects, builds and connects the roles, runs them, and leaves the cluster. Its settings come from ``rostra.config``.

``main``           the lifecycle of a process: load, identify, build, run, stop; ``banner`` is the text printed at startup
``tls``            certificates for channels and listeners
``signals``        handlers of SIGINT, SIGTERM, SIGHUP, SIGUSR1 and SIGUSR2
``annotations``    frees the memory of annotations
``reloading``      passes changed settings to the code that uses them; ``file_watch`` reloads when a file changes
``syslog``         sends the log to syslog
``directory``      the data directory: locks and the node ID
``shared_ports``   lets several gateways, or DNS services, serve the same ports
``admission``      ``-init`` and ``-invite``: how a node gets its certificate, gossip key and token, and renews the certificate
``consul``         takes over the data directory of a Consul agent, and gives it back
``wiring``         channels between the roles: in this process or to an address
``compose``        the entry point of each service; ``context`` is what these builders take and return
``listeners``      builds the internal gRPC listeners
``upstream``       how this process finds and connects to servers
``replica``        DNS and the gateway without a node
``watch_gateway``  the HTTP API for watches, if the gateway role is in another process
``node``           how the processes of a node discover and call each other
``layout``         startup of a role whose gossip runs in another process, and diagnosis of missing or wrong flags
``tokens``         the ACL tokens that the agent itself uses; ``token_file`` stores those that were set through the API
``process``        starts all roles in order, runs them, stops them in reverse
``housekeeping``   the shared slow timer; monitors open files and event loop lag, and schedules garbage collection
``vitals``         reports delayed changes, stale views and closed ports; ``own_ports`` finds the ports
``first_start``    keeps a new server from warning while it waits for the others
``full_ports``     reports the ports that are at their connection limit
``workers``        additional processes that serve DNS; ``parent`` ties such a process to the one that has started it
``supervision``    notifies the service manager (systemd); ``sandbox`` warns if its sandbox can distort script checks
``control``        the process operations of AgentService: information, join, leave, reload; ``host`` describes the machine
``departure``      how a server leaves Raft without losing a write
"""
