# One durable server as five containers: docker compose -f deploy/docker/compose-five.yaml up --build --detach
# Any container on this network has full control of it. docs/guides/operate/processes.md adds servers and security.
name: rostra-five

x-service: &service
  image: rostra:0.13.0
  pull_policy: never # gossip builds it
  restart: unless-stopped
  stop_grace_period: 90s
  read_only: true
  tmpfs: [/tmp, /consul/data]
  cap_drop: [ALL]
  environment:
    ROSTRA_BOOTSTRAP_EXPECT: "1"
    ROSTRA_FULL_GATEWAY: "true" # health checks and the web console
    ROSTRA_DATA_DIR: /var/lib/rostra
    ROSTRA_GRPC_ADDR: 0.0.0.0 # ports 8511 to 8514, which must not be published
    ROSTRA_CLIENT_ADDR: 0.0.0.0
    ROSTRA_METRICS_ADDR: 0.0.0.0:9107 # for the container's health check, and Prometheus
    ROSTRA_UPSTREAMS_GOSSIP: gossip
    ROSTRA_UPSTREAMS_CONSENSUS: consensus
    ROSTRA_UPSTREAMS_CATALOG: catalog

services:
  gossip:
    <<: *service
    build: {context: ../.., dockerfile: deploy/docker/Dockerfile}
    command: gossip
    hostname: server-1 # the node name
    volumes: ["gossip:/var/lib/rostra", "hints:/var/lib/rostra/hints"]
  consensus:
    <<: *service
    command: consensus
    volumes: ["consensus:/var/lib/rostra", "hints:/var/lib/rostra/hints"]
  catalog:
    <<: *service
    command: catalog
    volumes: ["catalog:/var/lib/rostra", "hints:/var/lib/rostra/hints"]
  dns:
    <<: *service
    command: dns
    volumes: ["dns:/var/lib/rostra", "hints:/var/lib/rostra/hints"]
    ports: ["127.0.0.1:8600:8600", "127.0.0.1:8600:8600/udp"]
  gateway:
    <<: *service
    command: gateway
    volumes: ["gateway:/var/lib/rostra", "hints:/var/lib/rostra/hints"]
    ports: ["127.0.0.1:8500:8500", "127.0.0.1:8502:8502"]

volumes:
  gossip: {}
  consensus: {}
  catalog: {}
  dns: {}
  gateway: {}
  hints: # optional: it makes reads faster, and holds no data
    driver_opts: {type: tmpfs, device: tmpfs, o: "uid=10001,gid=10001,mode=0700"}
