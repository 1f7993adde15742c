# The open cluster that the manifests of version 0.3 made. With these values, the chart takes over their objects and volumes.
security: none
ui: false
servers:
  secret: rostra-gossip
  plainHTTP: true
clients:
  secret: rostra-gossip
