# What the pods of the servers share. Server N consists of the pods gossip-N, consensus-N and catalog-N.
apiVersion: v1
kind: ConfigMap
metadata:
  name: servers
data:
  ROSTRA_BOOTSTRAP_EXPECT: "3"
  ROSTRA_RETRY_JOIN: gossip-0.servers,gossip-1.servers,gossip-2.servers
  ROSTRA_DATA_DIR: /var/lib/rostra
  ROSTRA_GRPC_ADDR: 0.0.0.0 # ports 8511 to 8513, which give full control
  ROSTRA_METRICS_ADDR: 0.0.0.0:9107
  ROSTRA_EXTERNAL_CHECKS_ENABLED: "true"
  ROSTRA_EXTERNAL_CHECKS_ALLOW: 10.0.0.0/8,172.16.0.0/12,192.168.0.0/16 # set this to your pod network
---
# Gives each pod a name, such as gossip-0.servers.
apiVersion: v1
kind: Service
metadata:
  name: servers
spec:
  clusterIP: None
  publishNotReadyAddresses: true # the pods must find each other before there is a leader
  selector:
    app.kubernetes.io/name: rostra-server
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: servers
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: rostra-server
  policyTypes: [Ingress]
  ingress:
    # The servers: all ports.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: rostra-server
    # DNS and the gateway: the server port.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: rostra-replica
      ports:
        - port: 8300
    # All pods: metrics.
    - from:
        - namespaceSelector: {}
      ports:
        - port: 9107
        - port: 9108
