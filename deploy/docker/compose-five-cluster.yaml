# An override for compose-five.yaml: one of three servers, each on its own machine. docs/guides/operate/processes.md sets the variables.
x-service: &service
  environment:
    ROSTRA_BOOTSTRAP_EXPECT: ${ROSTRA_BOOTSTRAP_EXPECT?the number of servers} # empty to bootstrap from a backup
    ROSTRA_RETRY_JOIN: ${ROSTRA_RETRY_JOIN:?the addresses of all servers}
    ROSTRA_NODE_NAME: ${ROSTRA_NODE_NAME:?the name of this server}
    ROSTRA_ADVERTISE_ADDR: ${ROSTRA_ADVERTISE_ADDR:?the address at which other machines reach this one}
    # The rest are passed on only if they are set, in the shell or else in .env.
    ROSTRA_INIT_FROM:
    ROSTRA_NODE_KEY_FILE:
    ROSTRA_BACKUP_TO: # /var/lib/rostra-backups or s3://BUCKET/PREFIX
    ROSTRA_BACKUP_KEY_FILE:
    AWS_ACCESS_KEY_ID:
    AWS_SECRET_ACCESS_KEY:
    AWS_SESSION_TOKEN:
    AWS_REGION:
    AWS_DEFAULT_REGION:
    AWS_ENDPOINT_URL:
  # To bootstrap from a backup, every service reads it. Only the catalog saves backups.
  volumes: ["/etc/rostra-secrets:/etc/rostra-secrets:ro", "/var/lib/rostra-backups:/var/lib/rostra-backups:ro"]

networks:
  default:
    ipam:
      config: [{subnet: 10.85.0.0/24, ip_range: 10.85.0.128/25}] # any subnet that your network does not use

services:
  gossip:
    <<: *service
    hostname: ${ROSTRA_NODE_NAME}
    # After a change of address, the kernel's connection tracking would keep sending the peers' UDP packets to the old one.
    networks: {default: {ipv4_address: 10.85.0.2}}
    ports: ["${ROSTRA_ADVERTISE_ADDR}:8301-8302:8301-8302", "${ROSTRA_ADVERTISE_ADDR}:8301-8302:8301-8302/udp"]
  consensus:
    <<: *service
    ports: ["${ROSTRA_ADVERTISE_ADDR}:8300:8300"]
  catalog:
    <<: *service
    volumes: ["/etc/rostra-secrets:/etc/rostra-secrets:ro", "/var/lib/rostra-backups:/var/lib/rostra-backups"]
    ports: ["${ROSTRA_ADVERTISE_ADDR}:8303:8303"] # admits nodes to a secure cluster
  dns: *service
  gateway: *service
