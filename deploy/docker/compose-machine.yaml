# A client agent that registers the containers of its machine: docker compose -f deploy/docker/compose-machine.yaml up --build --detach
# It joins a secure cluster that runs elsewhere. docs/guides/use/containers.md explains the variables.
name: rostra-machine

services:
  agent:
    image: rostra:0.13.0
    pull_policy: never
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    read_only: true
    tmpfs: [/tmp, /consul/data] # without the second, each container would leave an empty volume behind
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
    stop_grace_period: 30s
    # The node uses the host's name and address. Published ports are reachable only at that address.
    network_mode: host
    group_add: ["${ENGINE_GROUP:?the ID of the group that may use the container engine socket}"]
    environment:
      DOCKER_HOST: unix:///run/engine.sock
      ROSTRA_LEAVE_ON_TERMINATE: "false" # a restart keeps the node's services and locks
      ROSTRA_BIND_ADDR: ${ROSTRA_BIND_ADDR:?the address at which other machines reach this one}
      ROSTRA_INVITE: ${ROSTRA_INVITE:?the output of rostra invite}
      ROSTRA_CONTAINERS_TOKEN: ${ROSTRA_CONTAINERS_TOKEN:?the secret of a token that may register services}
    command: [agent, -containers, -data-dir=/var/lib/rostra, "-metrics-addr=127.0.0.1:9107"]
    volumes:
      - data:/var/lib/rostra
      - type: bind
        source: ${ENGINE_SOCKET:-/var/run/docker.sock}
        target: /run/engine.sock
        bind: {create_host_path: false}

volumes:
  data: {}
