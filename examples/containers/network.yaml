# An override for compose-five.yaml: a network on which applications reach DNS and the gateway, but not ports 8511 to 8514.
networks:
  applications:
    ipam:
      config: [{subnet: 10.86.0.0/24, ip_range: 10.86.0.128/25}] # the range keeps the address of DNS free

services:
  dns: # Docker's "dns" setting needs a fixed address and port 53
    environment:
      ROSTRA_GRPC_ADDR: 127.0.0.1
      ROSTRA_PORTS_DNS: "53"
      ROSTRA_RECURSORS: 127.0.0.11 # Docker's resolver, for names outside .consul
    networks:
      default: {}
      applications: {ipv4_address: 10.86.0.53}
    ports: !override ["127.0.0.1:8600:53", "127.0.0.1:8600:53/udp"]
  gateway: # it runs the health checks
    networks: [default, applications]
