# A secure cluster of three servers and a client: docker compose -f deploy/docker/compose.yaml up --build --detach
# The client serves the console and HTTP on 127.0.0.1:8500, gRPC on 8502 and DNS on 8600. deploy/README.md says how to get the token.
name: rostra

x-confined: &confined
  image: rostra:0.13.0
  pull_policy: never # init builds it
  read_only: true
  tmpfs: [/tmp, /consul/data] # without the second, each container would leave an empty volume behind
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-agent: &agent
  <<: *confined
  depends_on:
    init: {condition: service_completed_successfully}
  restart: unless-stopped
  stop_grace_period: 90s
  networks: [rostra]

x-server: &server
  <<: *agent
  environment: {ROSTRA_CONFIG_DIR: /secrets/config}
  command:
    - agent
    - -init-from=/secrets/servers/cluster.json
    - -bootstrap-expect=3
    - -data-dir=/var/lib/rostra
    - -bind=0.0.0.0
    - -metrics-addr=0.0.0.0:9107

services:
  # Writes the secrets once, and gives servers and clients only their own files, including after an export.
  init:
    <<: *confined
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    networks: [rostra]
    environment: {CONSUL_HTTP_ADDR: "client:8500"} # for rostra secrets export
    healthcheck: {disable: true}
    entrypoint: [sh, -ec]
    command:
      - |
        cd /secrets
        if [ ! -e admin/cluster.json ]; then
          rostra init -servers server-1,server-2,server-3 admin > /dev/null
        fi
        [ ! -e admin/server.hcl ] || cmp -s admin/server.hcl config/server.hcl || cp admin/server.hcl config
        cmp -s admin/cluster.json servers/cluster.json || cp admin/cluster.json servers
        cmp -s admin/invite clients/invite || cp admin/invite clients
    volumes:
      - admin-secrets:/secrets/admin
      - server-secrets:/secrets/servers
      - server-config:/secrets/config
      - client-secrets:/secrets/clients
  # After the loss of all servers: docker compose run --rm restore DESTINATION. It restores the backup into the empty volume server-1, and exits.
  restore:
    <<: *confined
    profiles: [restore]
    networks: [rostra]
    healthcheck: {disable: true}
    volumes: ["server-1:/var/lib/rostra", "admin-secrets:/secrets/admin:ro"]
    entrypoint:
      - sh
      - -ec
      - |
        [ ! -e /var/lib/rostra/consensus ] || { echo "The volume server-1 already contains a cluster." >&2; exit 1; }
        rostra agent -init-from="$${1:?specify the backup to restore}" -backup-key-file=/secrets/admin/backup.key \
          -node=server-1 -data-dir=/var/lib/rostra -bind=0.0.0.0 \
          -retry-join=server-2 -retry-join=server-3 &
        until (. /var/lib/rostra/admin.env; rostra catalog nodes) > /dev/null 2>&1; do
          kill -0 $$! 2> /dev/null
          sleep 2
        done
        kill $$!
        wait $$!
      - restore
  # The host name is the node's name. A node needs its data directory to keep that name at a new address.
  server-1:
    <<: *server
    hostname: server-1
    volumes: ["server-1:/var/lib/rostra", "server-secrets:/secrets/servers:ro", "server-config:/secrets/config:ro"]
  server-2:
    <<: *server
    hostname: server-2
    volumes: ["server-2:/var/lib/rostra", "server-secrets:/secrets/servers:ro", "server-config:/secrets/config:ro"]
  server-3:
    <<: *server
    hostname: server-3
    volumes: ["server-3:/var/lib/rostra", "server-secrets:/secrets/servers:ro", "server-config:/secrets/config:ro"]
  client:
    <<: *agent
    hostname: client
    environment:
      ROSTRA_LEAVE_ON_TERMINATE: "false" # a restart keeps the node's services and locks
    command:
      - agent
      - -invite-file=/secrets/clients/invite
      - -data-dir=/var/lib/rostra
      - -bind=0.0.0.0
      - -client=0.0.0.0
      - -ui
      - -metrics-addr=0.0.0.0:9107
    ports:
      - "127.0.0.1:8500:8500"
      - "127.0.0.1:8502:8502"
      - "127.0.0.1:8600:8600"
      - "127.0.0.1:8600:8600/udp"
    volumes: ["client:/var/lib/rostra", "client-secrets:/secrets/clients:ro"]

networks:
  rostra: {}

volumes:
  admin-secrets: {}
  server-secrets: {}
  server-config: {}
  client-secrets: {}
  server-1: {}
  server-2: {}
  server-3: {}
  client: {}
