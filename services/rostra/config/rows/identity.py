"""The settings for the node's identity, addresses and ports, as rows of the settings table.

The positional arguments of a ``Key`` are its support, path, type, default and help text. ``field`` is its path in ``Settings``, ``dev`` the
default with ``-dev``, and ``why`` the reason for a default that differs from Consul's. ``HARMLESS`` marks a Consul setting that is accepted
but has no effect.
"""

from rostra.config.key import Key, Kind, Support

WORKS, HARMLESS = Support.WORKS, Support.HARMLESS
STRING, BOOL, PORT, ADDRESS, ADDRESSES, MAP = Kind.STRING, Kind.BOOL, Kind.PORT, Kind.ADDRESS, Kind.ADDRESSES, Kind.MAP

LOOPBACK = "by default, only this machine can connect"
NO_SEPARATE_TLS_PORT = "the gRPC port itself uses TLS if tls.grpc or tls.defaults has a certificate"

IDENTITY = (
    Key(WORKS, "node_name", STRING, "", "Name of this node, unique in the cluster. Defaults to the host name.",
        flags=("node",), field="identity.node_name"),
    Key(WORKS, "node_id", STRING, "", "ID of this node, a UUID. Defaults to a random ID that is stored in the data directory.",
        flags=("node-id",), field="identity.node_id"),
    Key(WORKS, "node_meta", MAP, {}, "Metadata of this node, as key:value; repeatable, at most 64 pairs.",
        flags=("node-meta",), field="identity.node_meta", reloadable=True),
    Key(WORKS, "datacenter", STRING, "dc1", "Datacenter of this node.", flags=("datacenter",), field="identity.datacenter"),
    Key(WORKS, "primary_datacenter", STRING, "", "Authoritative datacenter for ACLs; the others replicate from it.",
        field="identity.primary_datacenter"),
    Key(HARMLESS, "disable_host_node_id", BOOL, True, "Do not derive the node ID from the host.", flags=("disable-host-node-id",),
        note="node IDs are always random"),
    Key(WORKS, "locality.region", STRING, "", "Region of this node. Informational only.", field="identity.region"),
    Key(WORKS, "locality.zone", STRING, "", "Zone of this node, within its region.", field="identity.zone"),
)  # fmt: skip

ADDRESS_KEYS = (
    Key(WORKS, "bind_addr", ADDRESS, "0.0.0.0",  # noqa: S104 - Consul's default
        "Address that gossip and the server port listen on; 0.0.0.0 includes IPv6 if the node advertises such an address.",
        flags=("bind",), field="addresses.bind", dev="127.0.0.1"),
    Key(WORKS, "client_addr", ADDRESSES, ("127.0.0.1",),
        "Addresses that HTTP, DNS and gRPC listen on, separated by spaces; 0.0.0.0 includes IPv6 unless an IPv6 address is listed.",
        flags=("client",), field="addresses.client", why=LOOPBACK),
    Key(WORKS, "advertise_addr", ADDRESS, "",
        "Address advertised to other members; by default the bind address, or the only private address. Consensus and the catalog need it "
        "when they run on separate hosts.", flags=("advertise",), field="addresses.advertise",
        why="if there are multiple private addresses, you must choose one"),
    Key(WORKS, "advertise_addr_ipv4", ADDRESS, "", "Tagged address lan_ipv4; also the default of advertise_addr."),
    Key(WORKS, "advertise_addr_ipv6", ADDRESS, "",
        "Tagged address lan_ipv6, for AAAA records; "
        "also the default of advertise_addr, after advertise_addr_ipv4 unless bind_addr is IPv6."),
    Key(WORKS, "advertise_addr_wan", ADDRESS, "", "Address advertised to WAN members. Defaults to the advertised address.",
        flags=("advertise-wan",), field="addresses.advertise_wan"),
    Key(WORKS, "advertise_addr_wan_ipv4", ADDRESS, "", "Tagged address wan_ipv4; also the default of advertise_addr_wan."),
    Key(WORKS, "advertise_addr_wan_ipv6", ADDRESS, "",
        "Tagged address wan_ipv6; also the default of advertise_addr_wan, after advertise_addr_wan_ipv4 unless bind_addr is IPv6."),
    Key(WORKS, "tagged_addresses", MAP, {},
        "Additional addresses of this node in the catalog, as tag:address. The advertised addresses override lan, wan, lan_ipv4 etc.",
        field="addresses.additional"),
    Key(WORKS, "serf_lan", ADDRESS, "", "Address that LAN gossip listens on. Defaults to the bind address.",
        flags=("serf-lan-bind",), field="addresses.serf_lan"),
    Key(WORKS, "serf_wan", ADDRESS, "", "Address that WAN gossip listens on. Defaults to the bind address.",
        flags=("serf-wan-bind",), field="addresses.serf_wan"),
    Key(WORKS, "addresses.dns", ADDRESSES, (), "DNS listen addresses, or unix://PATH. Defaults to client_addr.",
        field="addresses.dns", takes_sockets=True),
    Key(WORKS, "addresses.http", ADDRESSES, (), "HTTP listen addresses, or unix://PATH. Defaults to client_addr.",
        field="addresses.http", takes_sockets=True),
    Key(WORKS, "addresses.https", ADDRESSES, (), "HTTPS listen addresses, or unix://PATH. Defaults to client_addr.",
        flags=("https-bind",), field="addresses.https", takes_sockets=True),
    Key(WORKS, "addresses.grpc", ADDRESSES, (), "Public gRPC listen addresses, or unix://PATH. Defaults to client_addr.",
        field="addresses.grpc", takes_sockets=True),
    Key(HARMLESS, "addresses.grpc_tls", ADDRESSES, (), "Listen addresses for gRPC with TLS.", note=NO_SEPARATE_TLS_PORT),
    Key(WORKS, "translate_wan_addrs", BOOL, False, "Return WAN addresses in HTTP and DNS responses about other datacenters.",
        field="addresses.translate_wan"),
    Key(WORKS, "unix_sockets.user", STRING, "", "Owner of the unix sockets in the addresses block, as a user name or ID.",
        field="addresses.socket_user"),
    Key(WORKS, "unix_sockets.group", STRING, "", "Group of the unix sockets in the addresses block, as a group name or ID.",
        field="addresses.socket_group"),
    Key(WORKS, "unix_sockets.mode", STRING, "",
        "Permissions of the unix sockets in the addresses block, in octal. By default, only the owner has access.",
        field="addresses.socket_mode"),
)  # fmt: skip

PORTS = (
    Key(WORKS, "ports.dns", PORT, 8600, "DNS port (UDP and TCP); -1 disables it.", flags=("dns-port",), field="ports.dns"),
    Key(WORKS, "ports.http", PORT, 8500, "HTTP API port; -1 disables it.", flags=("http-port",), field="ports.http"),
    Key(WORKS, "ports.https", PORT, -1, "HTTPS API port; -1 disables it.", flags=("https-port",), field="ports.https"),
    Key(WORKS, "ports.dns_tls", PORT, -1, "DNS over TLS port, which uses the certificate of tls.https; -1 disables it.",
        flags=("dns-tls-port",), field="ports.dns_tls", why="Consul has no DNS over TLS; the standard port is 853 (RFC 7858)"),
    Key(WORKS, "ports.grpc", PORT, 8502,
        "Public gRPC port; -1 disables it. Unless configured explicitly, it inherits the restrictions of the HTTP API.",
        flags=("grpc-port",), field="ports.grpc", why="the typed gRPC API is a core feature of rostra"),
    Key(HARMLESS, "ports.grpc_tls", PORT, -1, "gRPC TLS port; -1 disables it.", flags=("grpc-tls-port",), field="ports.grpc_tls",
        note=NO_SEPARATE_TLS_PORT),
    Key(WORKS, "ports.serf_lan", PORT, 8301, "LAN gossip port (UDP and TCP).", flags=("serf-lan-port",), field="ports.serf_lan", minimum=1),
    Key(WORKS, "ports.serf_wan", PORT, 8302, "WAN gossip port of servers (UDP and TCP); -1 disables it.", flags=("serf-wan-port",),
        field="ports.serf_wan"),
    Key(WORKS, "ports.server", PORT, 8300, "Server port, for gRPC between agents: Raft, request forwarding and catalog streams.",
        flags=("server-port",), field="ports.server", minimum=1),
    Key(WORKS, "ports.admission", PORT, 8303,
        "Port on which a server issues certificates to joining nodes and renews them; open only on servers that issue certificates.",
        flags=("admission-port",), field="ports.admission", minimum=1, why="the server port requires a certificate"),
    Key(HARMLESS, "ports.proxy_min_port", PORT, 20000, "First port for proxies.", note="there is no service mesh"),
    Key(HARMLESS, "ports.proxy_max_port", PORT, 20255, "Last port for proxies.", note="there is no service mesh"),
    Key(HARMLESS, "ports.sidecar_min_port", PORT, 21000, "First port for sidecars.", note="there is no service mesh"),
    Key(HARMLESS, "ports.sidecar_max_port", PORT, 21255, "Last port for sidecars.", note="there is no service mesh"),
    Key(HARMLESS, "ports.expose_min_port", PORT, 21500, "First port for exposed checks.", note="there is no service mesh"),
    Key(HARMLESS, "ports.expose_max_port", PORT, 21755, "Last port for exposed checks.", note="there is no service mesh"),
)  # fmt: skip
