# A secure cluster with a container for each service: docker compose -f deploy/docker/compose-services.yaml up --build --detach
# Each of three servers consists of a gossip, a consensus and a catalog container. They share no network namespace or data volume.
# Load balancers publish the replicas on 127.0.0.1: the console and HTTP on 8500, gRPC on 8502 and DNS on 8600. See deploy/README.md.
name: rostra-services

x-confined: &confined
  read_only: true
  tmpfs: [/tmp, /consul/data] # without the second, each container would leave an empty volume behind
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-rostra: &rostra
  <<: *confined
  image: rostra:0.13.0
  pull_policy: never # init builds it

x-script: &script
  <<: *rostra
  healthcheck: {disable: true}
  entrypoint: [sh, -ec]

x-role: &role
  <<: *rostra
  depends_on:
    init: {condition: service_completed_successfully}
  restart: unless-stopped
  stop_grace_period: 90s

x-replica: &replica
  <<: *role
  scale: 2
  tmpfs: [/tmp, /consul/data, /var/lib/rostra] # a replica has no data directory
  depends_on:
    invite: {condition: service_completed_successfully}
  volumes: ["replica-secrets:/secrets/clients:ro"]
  environment: &replica-settings
    ROSTRA_SERVERS: consensus-1,consensus-2,consensus-3
    ROSTRA_INVITE_FILE: /secrets/clients/edge.invite
    ROSTRA_METRICS_ADDR: 0.0.0.0:9107

x-balancer: &balancer
  <<: *confined
  user: "10001:10001"
  restart: unless-stopped

x-server-settings: &server
  ROSTRA_SERVER: "true"
  ROSTRA_INIT_FROM: /secrets/servers/cluster.json
  ROSTRA_BOOTSTRAP_EXPECT: "3"
  ROSTRA_RETRY_JOIN: gossip-1,gossip-2,gossip-3
  ROSTRA_DATA_DIR: /var/lib/rostra
  ROSTRA_BIND_ADDR: 0.0.0.0
  ROSTRA_ADVERTISE_ADDR: '{{ GetInterfaceIP "eth0" }}' # otherwise, consensus and the catalog are announced at the address of gossip
  ROSTRA_GRPC_ADDR: 0.0.0.0:8503
  ROSTRA_METRICS_ADDR: 0.0.0.0:9107
  # The gossip containers run the HTTP, TCP and gRPC checks of services that are registered through a gateway replica.
  ROSTRA_EXTERNAL_CHECKS_ENABLED: "true"
  ROSTRA_EXTERNAL_CHECKS_ALLOW: 172.16.0.0/12,192.168.0.0/16,10.88.0.0/15 # the default address pools of Docker and Podman
  ROSTRA_CONFIG_DIR: /secrets/config
  ROSTRA_CONFIG_FILE: /secrets/servers/runner.hcl

services:
  # Writes the secrets once, and gives the servers only their own files, also after an export.
  init:
    <<: *script
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    environment: {CONSUL_HTTP_ADDR: "gossip-1:8500"} # for rostra secrets export
    command:
      - |
        cd /secrets
        umask 077
        if [ ! -e admin/cluster.json ]; then
          rostra init -servers catalog-1,catalog-2,catalog-3 admin > /dev/null
        fi
        [ ! -e admin/server.hcl ] || cmp -s admin/server.hcl config/server.hcl || cp admin/server.hcl config
        cmp -s admin/cluster.json servers/cluster.json || cp admin/cluster.json servers
        for n in 1 2 3; do
          [ -s servers/server-$$n.key ] || rostra node key > servers/server-$$n.key
        done
        [ -s admin/runner.token ] || cat /proc/sys/kernel/random/uuid > admin/runner.token
        [ -s servers/runner.hcl ] || echo "external_checks { token = \"$$(cat admin/runner.token)\" }" > servers/runner.hcl
    volumes: ["admin-secrets:/secrets/admin", "server-secrets:/secrets/servers", "server-config:/secrets/config"]
  # Creates the replica invitation once the cluster has a leader. Unlike a client invitation, it does not grant access to the gossip key.
  invite:
    <<: *script
    depends_on: [gossip-1, gossip-2, gossip-3, consensus-1, consensus-2, consensus-3, catalog-1, catalog-2, catalog-3]
    command:
      - |
        cd /secrets
        umask 077
        . admin/admin.env
        for attempt in $$(seq 90); do
          [ ! -s clients/edge.invite ] || exit 0
          rostra invite -edge -ttl never -http-addr gossip-$$((attempt % 3 + 1)):8500 > clients/edge.invite || sleep 2
        done
        [ -s clients/edge.invite ]
    volumes: ["admin-secrets:/secrets/admin:ro", "replica-secrets:/secrets/clients"]
  # Creates the runners' token from the secret that init generated.
  grant:
    <<: *script
    depends_on:
      invite: {condition: service_completed_successfully}
    command:
      - |
        cd /secrets
        . admin/admin.env
        rules=$$(rostra grant -program external-checks -for agentless -dry-run)
        for attempt in $$(seq 90); do
          export CONSUL_HTTP_ADDR=gossip-$$((attempt % 3 + 1)):8500
          rostra acl token read -self -token-file admin/runner.token > /dev/null 2>&1 && exit 0
          rostra acl policy create -name runners -rules "$$rules" > /dev/null || true # it may exist already
          rostra acl token create -description runners -policy-name runners -secret "$$(cat admin/runner.token)" > /dev/null && exit 0
          sleep 2
        done
        exit 1
    volumes: ["admin-secrets:/secrets/admin:ro"]

  # A gossip container also runs its node's health checks, and a gateway for administering that server.
  gossip-1:
    <<: *role
    hostname: gossip-1
    environment: &server-1
      <<: *server
      ROSTRA_NODE_NAME: server-1
      ROSTRA_NODE_KEY_FILE: /secrets/servers/server-1.key
    command: [agent, "-roles=gossip,local,gateway", -client=0.0.0.0, "-consensus=consensus-1:8503", "-catalog=catalog-1:8503"]
    volumes: ["gossip-1:/var/lib/rostra", "server-secrets:/secrets/servers:ro", "server-config:/secrets/config:ro"]
  consensus-1:
    <<: *role
    hostname: consensus-1
    environment: *server-1
    command: [consensus, "-gossip=gossip-1:8503", "-catalog=catalog-1:8503"]
    volumes: ["consensus-1:/var/lib/rostra", "server-secrets:/secrets/servers:ro", "server-config:/secrets/config:ro"]
  catalog-1:
    <<: *role
    hostname: catalog-1
    environment: *server-1
    command: [catalog, "-gossip=gossip-1:8503", "-consensus=consensus-1:8503"]
    volumes: ["catalog-1:/var/lib/rostra", "server-secrets:/secrets/servers:ro", "server-config:/secrets/config:ro"]

  gossip-2:
    <<: *role
    hostname: gossip-2
    environment: &server-2
      <<: *server
      ROSTRA_NODE_NAME: server-2
      ROSTRA_NODE_KEY_FILE: /secrets/servers/server-2.key
    command: [agent, "-roles=gossip,local,gateway", -client=0.0.0.0, "-consensus=consensus-2:8503", "-catalog=catalog-2:8503"]
    volumes: ["gossip-2:/var/lib/rostra", "server-secrets:/secrets/servers:ro", "server-config:/secrets/config:ro"]
  consensus-2:
    <<: *role
    hostname: consensus-2
    environment: *server-2
    command: [consensus, "-gossip=gossip-2:8503", "-catalog=catalog-2:8503"]
    volumes: ["consensus-2:/var/lib/rostra", "server-secrets:/secrets/servers:ro", "server-config:/secrets/config:ro"]
  catalog-2:
    <<: *role
    hostname: catalog-2
    environment: *server-2
    command: [catalog, "-gossip=gossip-2:8503", "-consensus=consensus-2:8503"]
    volumes: ["catalog-2:/var/lib/rostra", "server-secrets:/secrets/servers:ro", "server-config:/secrets/config:ro"]

  gossip-3:
    <<: *role
    hostname: gossip-3
    environment: &server-3
      <<: *server
      ROSTRA_NODE_NAME: server-3
      ROSTRA_NODE_KEY_FILE: /secrets/servers/server-3.key
    command: [agent, "-roles=gossip,local,gateway", -client=0.0.0.0, "-consensus=consensus-3:8503", "-catalog=catalog-3:8503"]
    volumes: ["gossip-3:/var/lib/rostra", "server-secrets:/secrets/servers:ro", "server-config:/secrets/config:ro"]
  consensus-3:
    <<: *role
    hostname: consensus-3
    environment: *server-3
    command: [consensus, "-gossip=gossip-3:8503", "-catalog=catalog-3:8503"]
    volumes: ["consensus-3:/var/lib/rostra", "server-secrets:/secrets/servers:ro", "server-config:/secrets/config:ro"]
  catalog-3:
    <<: *role
    hostname: catalog-3
    environment: *server-3
    command: [catalog, "-gossip=gossip-3:8503", "-consensus=consensus-3:8503"]
    volumes: ["catalog-3:/var/lib/rostra", "server-secrets:/secrets/servers:ro", "server-config:/secrets/config:ro"]

  gateway:
    <<: *replica
    environment:
      <<: *replica-settings
      ROSTRA_AGENTLESS_CLIENT_ADDRESS: X-Forwarded-For # each container registers its services on its own virtual node
    command: [gateway, -client=0.0.0.0, -ui]
  dns:
    <<: *replica
    command: [dns, -client=0.0.0.0]

  balancer:
    <<: *balancer
    image: docker.io/library/haproxy:3.4
    entrypoint: [haproxy, -W, -db, -f, /etc/balancer.cfg]
    volumes: ["./balancer.cfg:/etc/balancer.cfg:ro,z"]
    ports: ["127.0.0.1:8500:8500", "127.0.0.1:8502:8502"]
  # HAProxy cannot forward UDP.
  dns-balancer:
    <<: *balancer
    image: docker.io/library/nginx:1.30
    entrypoint:
      - sh
      - -ec
      - |
        sed -n 's/^nameserver \([0-9.]*\)$$/resolver \1 valid=1s ipv6=off;/p' /etc/resolv.conf | head -n 1 > /tmp/resolver.conf
        exec nginx -e stderr -c /etc/dns-balancer.conf
    volumes: ["./dns-balancer.conf:/etc/dns-balancer.conf:ro,z"]
    ports: ["127.0.0.1:8600:8600", "127.0.0.1:8600:8600/udp"]

volumes:
  admin-secrets: {}
  server-secrets: {}
  server-config: {}
  replica-secrets: {}
  gossip-1: {}
  gossip-2: {}
  gossip-3: {}
  consensus-1: {}
  consensus-2: {}
  consensus-3: {}
  catalog-1: {}
  catalog-2: {}
  catalog-3: {}
