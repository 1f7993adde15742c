# A secure server as six containers, one for each role: docker compose -f deploy/docker/compose-roles.yaml up --build --detach
# The console and HTTP are on 127.0.0.1:8500, gRPC on 8502 and DNS on 8600. deploy/README.md says how to get the token.
# The roles communicate over Unix sockets in a shared volume. Roles that other nodes connect to use the host network.
name: rostra-roles

x-confined: &confined
  image: rostra:0.13.0
  pull_policy: never # init builds it
  read_only: true
  tmpfs: [/tmp, /consul/data] # without the second, each container would leave an empty volume behind
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-role: &role
  <<: *confined
  depends_on:
    init: {condition: service_completed_successfully}
  restart: unless-stopped
  stop_grace_period: 30s
  volumes: ["node:/var/lib/rostra", "server-secrets:/secrets/servers:ro", "server-config:/secrets/config:ro"]

x-flags:
  - &secrets -init-from=/secrets/servers/cluster.json
  - &alone -bootstrap-expect=1
  - &name -node=node-1
  - &bind -bind=127.0.0.1 # for other nodes to join, use the host's address
  - &data -data-dir=/var/lib/rostra

services:
  # Writes the secrets once, and gives the roles only the files for servers.
  init:
    <<: *confined
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    environment: {CONSUL_HTTP_ADDR: "gateway:8500"} # for rostra secrets export
    healthcheck: {disable: true}
    entrypoint: [sh, -ec]
    command:
      - |
        cd /secrets
        if [ ! -e admin/cluster.json ]; then
          rostra init admin > /dev/null
        fi
        [ ! -e admin/server.hcl ] || cmp -s admin/server.hcl config/server.hcl || cp admin/server.hcl config
        cmp -s admin/cluster.json servers/cluster.json || cp admin/cluster.json servers
    volumes: ["admin-secrets:/secrets/admin", "server-secrets:/secrets/servers", "server-config:/secrets/config"]
  # After the loss of all servers: docker compose run --rm restore DESTINATION. It restores the backup into the empty volume node, and exits.
  restore:
    <<: *confined
    profiles: [restore]
    healthcheck: {disable: true}
    volumes: ["node:/var/lib/rostra", "admin-secrets:/secrets/admin:ro"]
    entrypoint:
      - sh
      - -ec
      - |
        [ ! -e /var/lib/rostra/consensus ] || { echo "The volume node already contains a cluster." >&2; exit 1; }
        rostra agent -init-from="$${1:?specify the backup to restore}" -backup-key-file=/secrets/admin/backup.key \
          -node=node-1 -data-dir=/var/lib/rostra -bind=0.0.0.0 &
        until (. /var/lib/rostra/admin.env; rostra catalog nodes) > /dev/null 2>&1; do
          kill -0 $$! 2> /dev/null
          sleep 2
        done
        kill $$!
        wait $$!
      - restore
  # These three must share an address. They cannot use another container's network: after a daemon restart, Docker starts containers in
  # any order, and does not retry a container whose network does not exist yet.
  gossip:
    <<: *role
    network_mode: host
    command: [gossip, *secrets, *alone, *name, *data, *bind, "-metrics-addr=127.0.0.1:9107"]
  consensus:
    <<: *role
    network_mode: host
    command: [consensus, *secrets, *alone, *name, *data, *bind, "-metrics-addr=127.0.0.1:9108"]
  catalog:
    <<: *role
    network_mode: host
    command: [catalog, *secrets, *alone, *name, *data, *bind, "-metrics-addr=127.0.0.1:9109"]
    environment: {ROSTRA_CONFIG_DIR: /secrets/config}
  local:
    <<: *role
    command: [local, *secrets, *alone, *name, *data, "-metrics-addr=0.0.0.0:9107"]
  dns:
    <<: *role
    command: [dns, *secrets, *alone, *name, *data, -client=0.0.0.0, "-metrics-addr=0.0.0.0:9107"]
    ports:
      - "127.0.0.1:8600:8600"
      - "127.0.0.1:8600:8600/udp"
  gateway:
    <<: *role
    command: [gateway, *secrets, *alone, *name, *data, -client=0.0.0.0, -ui, "-metrics-addr=0.0.0.0:9107"]
    ports:
      - "127.0.0.1:8500:8500"
      - "127.0.0.1:8502:8502"

volumes:
  admin-secrets: {}
  server-secrets: {}
  server-config: {}
  node: {}
