"""Code that the roles share. Nothing here imports a role.

Packages:

``model``           values, and their protobuf messages
``text``            decodes and parses text
``files``           writes and locks files
``net``             sockets, name resolution and outgoing HTTP requests
``loop``            timers, tasks and fair scheduling in the event loop
``access``          rules, permissions, and what a caller may do
``tracing``         traces a request through the roles
``rpc``             gRPC channels, methods and errors
``listener``        gRPC listeners, and the rules that they apply to each call
``filters``         filter expressions
``agent_api``       validation and permissions of services and checks, for agents and virtual nodes
``backup``          the format of backup files
``programs``        external programs that an agent runs
``kubernetes``      a client for the API of Kubernetes
``watches``         what a watch queries, and what its handler receives
``admission``       the text of an invitation, and the files of an admitted node
``role_clients``    a client for each contract in ``rostra.v1``
``telemetry``       logs and metrics

Single modules:

``dns_config``      the DNS settings, for the configuration and the DNS service
``environment``     the agent's own variables, which its child processes do not inherit
``hints``           numbers in shared memory, which save calls between the processes of a host
``taken_ports``     opens a default port once it is free
``aws``             finds the AWS region
``lmdb_check``      detects corruption in an LMDB file, in a child process
``log_limit``       limits the log lines that clients can cause
``private_keys``    parses a private key in PEM
``part``            the base class of the components that a process runs beside its roles
``first_use``       loads modules when they are first needed
``system``          what differs between Linux and macOS
``terminal``        the width of the terminal
``process_limits``  umask and limit of open files
"""
