"""What the services share. Nothing here imports a service.

Packages, each of which imports only those above it:

``model``           values, and their protobuf messages
``access``          rules, permissions, and what a caller may do
``tracing``         follows a request through the services
``rpc``             gRPC channels, doors, deadlines
``filters``         filter expressions
``agent_api``       validation and permissions of services and checks, for agents and virtual nodes
``backup``          the format of backup files
``programs``        programs that an agent runs
``kubernetes``      a client for the API of Kubernetes
``watches``         what a watch asks for, and what its handler gets
``admission``       the text of an invitation, and the files of an admitted node
``role_clients``    a client for each contract in ``rostra.v1``
``telemetry``       logs and metrics

Single modules:

``dns_config``      the DNS settings, for the configuration and the DNS service
``environment``     the agent's own variables, which its child programs do not inherit
``hints``           numbers in shared memory, which save calls between the processes of a host
``listening``       binds sockets; ``accepting`` takes their connections, within ``port_budgets``
``taken_ports``     opens a default port once it is free
``sending``         detects a client that has stopped reading
``aws``             the region of AWS
``name_lookup``     resolves host names, each in a thread of its own
``client_tls``      TLS contexts for clients
``http_exchange``   an HTTP request and its response, for checks and logins
``http_route``      its way to a provider or to Kubernetes; ``proxies`` chooses the proxy
``durable``         writes files that survive a power failure; ``locks`` locks their folder
``lmdb_check``      finds damage in an LMDB file, in a child process
``disk_threads``    threads for work on files; ``late_writes`` keeps the last write of each file for them
``memory_files``    files for secrets, which are in no folder
``shared_folder``   where rostra's files are in a data folder of Consul
``text_files``      decodes text files; ``document`` parses HCL and JSON, ``durations`` durations, ``base64_text`` base64
``typed_text``      preserves the bytes of command-line text
``log_limit``       limits the log lines that clients can cause
``private_keys``    parses a private key in PEM
``beats``           periodic work that shares its wake-ups
``part``            the base of what a process runs beside its roles
``patterns``        regular expressions, with limits
``first_use``       loads modules when they are first needed
``system``          what differs between Linux and macOS
``terminal``        the width of the terminal
``process_limits``  umask and limit of open files
"""
