# The cluster of compose.yaml, with replicas of the gateway and of DNS:
#   docker compose -f deploy/docker/compose-replicas.yaml up --build --detach --scale gateway=3
# Other containers reach them by the names gateway and dns. Each replica also gets a free port of 127.0.0.1: see docker compose ps.
name: rostra

include: [compose.yaml]

x-replica: &replica
  image: rostra:0.6.0
  pull_policy: never # init builds it
  scale: 2
  read_only: true
  tmpfs: [/tmp, /var/lib/rostra] # without the second, each replica would leave an empty volume behind
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  depends_on:
    init: {condition: service_completed_successfully}
  restart: unless-stopped
  stop_grace_period: 90s
  networks: [rostra]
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
