# One server as six containers, one for each role: docker compose -f deploy/docker/compose-roles.yaml up --build
# They meet at the unix sockets in the volume they share; gossip's network is the node's, so consensus and gossip share it.
name: rostra-roles

x-role: &role
  image: rostra:0.4.0
  build:
    context: ../..
    dockerfile: deploy/docker/Dockerfile
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: on-failure
  stop_grace_period: 30s
  volumes: ["node:/var/lib/rostra"]

services:
  gossip:
    <<: *role
    hostname: node-1
    command: [gossip, -server, -bootstrap, -data-dir=/var/lib/rostra, -bind=0.0.0.0, "-metrics-addr=0.0.0.0:9107"]
  consensus:
    <<: *role
    network_mode: service:gossip
    command: [consensus, -server, -bootstrap, -data-dir=/var/lib/rostra, -bind=0.0.0.0, "-metrics-addr=0.0.0.0:9108"]
  catalog:
    <<: *role
    command: [catalog, -data-dir=/var/lib/rostra, "-metrics-addr=0.0.0.0:9107"]
  local:
    <<: *role
    command: [local, -data-dir=/var/lib/rostra, "-metrics-addr=0.0.0.0:9107"]
  dns:
    <<: *role
    command: [dns, -data-dir=/var/lib/rostra, -client=0.0.0.0, "-metrics-addr=0.0.0.0:9107"]
    ports:
      - "127.0.0.1:8600:8600"
      - "127.0.0.1:8600:8600/udp"
  gateway:
    <<: *role
    command: [gateway, -data-dir=/var/lib/rostra, -client=0.0.0.0, "-metrics-addr=0.0.0.0:9107"]
    ports:
      - "127.0.0.1:8500:8500"
      - "127.0.0.1:8502:8502"

volumes:
  node: {}
