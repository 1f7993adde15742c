# Three servers and a client: docker compose -f deploy/docker/compose.yaml up --build
# HTTP, gRPC and DNS of the client are on this machine's ports 8500, 8502 and 8600.
name: rostra

x-agent: &agent
  image: rostra:0.4.0
  build:
    context: ../..
    dockerfile: deploy/docker/Dockerfile
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: on-failure
  stop_grace_period: 90s
  networks: [rostra]

x-server: &server
  <<: *agent
  command:
    - agent
    - -server
    - -bootstrap-expect=3
    - -data-dir=/var/lib/rostra
    - -bind=0.0.0.0
    - -metrics-addr=0.0.0.0:9107
    - -retry-join=server-1
    - -retry-join=server-2
    - -retry-join=server-3

services:
  server-1:
    <<: *server
    hostname: server-1
    volumes: ["server-1:/var/lib/rostra"]
  server-2:
    <<: *server
    hostname: server-2
    volumes: ["server-2:/var/lib/rostra"]
  server-3:
    <<: *server
    hostname: server-3
    volumes: ["server-3:/var/lib/rostra"]
  client:
    <<: *agent
    hostname: client
    command:
      - agent
      - -data-dir=/var/lib/rostra
      - -bind=0.0.0.0
      - -client=0.0.0.0
      - -metrics-addr=0.0.0.0:9107
      - -retry-join=server-1
      - -retry-join=server-2
      - -retry-join=server-3
    ports:
      - "127.0.0.1:8500:8500"
      - "127.0.0.1:8502:8502"
      - "127.0.0.1:8600:8600"
      - "127.0.0.1:8600:8600/udp"
    volumes: ["client:/var/lib/rostra"]

networks:
  rostra: {}

volumes:
  server-1: {}
  server-2: {}
  server-3: {}
  client: {}
