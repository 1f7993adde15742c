# The cluster of compose.yaml, with replicas of the gateway and of DNS:
#   docker compose -f deploy/docker/compose-replicas.yaml up --build --detach --scale gateway=3
# Other containers reach them by the names gateway and dns. Each replica also gets a free port of 127.0.0.1: see docker compose ps.
name: rostra

include: [compose.yaml]

x-confined: &confined
  image: rostra:0.13.0
  pull_policy: never # init builds it
  read_only: true
  tmpfs: [/tmp, /consul/data] # without the second, each container would leave an empty volume behind
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  networks: [rostra]

x-replica: &replica
  <<: *confined
  scale: 2
  tmpfs: [/tmp, /consul/data, /var/lib/rostra] # a replica has no data directory
  depends_on:
    init: {condition: service_completed_successfully}
  restart: unless-stopped
  stop_grace_period: 90s
  volumes: ["client-secrets:/secrets/clients:ro"]

services:
  gateway:
    <<: *replica
    command:
      - gateway
      - -servers=server-1,server-2,server-3
      - -invite-file=/secrets/clients/invite
      - -client=0.0.0.0
      - -ui
      - -metrics-addr=0.0.0.0:9107
    environment: {ROSTRA_AGENTLESS_CLIENT_ADDRESS: peer} # each container registers its services on its own virtual node
    ports: ["127.0.0.1::8500", "127.0.0.1::8502"]
  dns:
    <<: *replica
    command:
      - dns
      - -servers=server-1,server-2,server-3
      - -invite-file=/secrets/clients/invite
      - -client=0.0.0.0
      - -metrics-addr=0.0.0.0:9107
    ports: ["127.0.0.1::8600", "127.0.0.1::8600/udp"]

  # Creates the runner's token once the cluster has a leader.
  grant:
    <<: *confined
    depends_on: [server-1, server-2, server-3, gateway]
    healthcheck: {disable: true}
    entrypoint: [sh, -ec]
    command:
      - |
        cd /secrets
        umask 077
        . admin/admin.env
        for attempt in $$(seq 90); do
          [ ! -s clients/runner.env ] || break
          rostra grant runner -program external-checks -for agentless -file clients/runner.env -http-addr gateway:8500 || sleep 2
        done
        . clients/runner.env
        echo "external_checks { token = \"$$CONSUL_HTTP_TOKEN\" }" > clients/runner.hcl
    volumes: ["admin-secrets:/secrets/admin:ro", "runner-secrets:/secrets/clients"]
  # Runs the HTTP, TCP and gRPC checks of services that are registered through a gateway replica.
  runner:
    <<: *confined
    hostname: runner
    depends_on:
      grant: {condition: service_completed_successfully}
    restart: unless-stopped
    stop_grace_period: 90s
    environment:
      ROSTRA_EXTERNAL_CHECKS_ENABLED: "true"
      ROSTRA_EXTERNAL_CHECKS_ALLOW: 172.16.0.0/12,192.168.0.0/16,10.88.0.0/15 # the default address pools of Docker and Podman
    command:
      - agent
      - -invite-file=/secrets/clients/invite
      - -config-file=/secrets/runner/runner.hcl
      - -data-dir=/var/lib/rostra
      - -bind=0.0.0.0
      - -metrics-addr=0.0.0.0:9107
    volumes: ["runner:/var/lib/rostra", "client-secrets:/secrets/clients:ro", "runner-secrets:/secrets/runner:ro"]

volumes:
  runner-secrets: {}
  runner: {}
