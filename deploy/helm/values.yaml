# The guide is docs/guides/operate/kubernetes.md. The objects have fixed names, so a namespace holds one release.

image:
  repository: rostra
  tag: ""  # default: the version of the chart
  pullPolicy: IfNotPresent
  pullSecrets: []  # names of Secrets

# The security mode, which determines what servers.secret and clients.secret contain.
#   init  TLS, a gossip key and access control, from "rostra init" or "rostra secrets export": cluster.json for servers, invite for clients.
#   own   The same, from your own files: ca.pem, cert.pem, key.pem, and secrets.hcl with the gossip key and the tokens.
#   none  No security: anyone who can reach an agent has full control. The Secrets are optional, and hold configuration files.
security: init

ui: true  # the web console, on the servers and the gateway replicas

commonLabels: {}  # for all objects and pods
clusterDomain: cluster.local  # the Kubernetes cluster domain, used in server certificates
ipv6: false  # set it if the first address of the pods and machines is an IPv6 address

# Configuration for all agents and replicas: a map with the keys of a JSON file, or text in HCL. It overrides the chart's settings.
# It is stored in a ConfigMap, so keep secrets out of it.
extraConfig: {}

servers:
  replicas: 3  # each needs a separate Kubernetes node
  # A stopping server reads the replica count, and leaves Raft if its pod will not return. The chart creates a Role for this.
  leaveOnScaleDown: null  # true or false. null: true in a new installation, and unchanged in an upgrade
  secret: rostra-servers
  certificateNames: []  # with security: init, DNS names for server certificates, in addition to the Service names
  # A server needs gossip, consensus and the catalog, and their number equals that of the servers. Separate pods would add no capacity, and
  # one node failure could affect several servers. With one pod each, the disruption budget and rolling updates count whole servers.
  roles: false  # six containers in each pod, one for each role
  plainHTTP: false  # serve HTTP and gRPC without TLS to other pods, in addition to HTTPS
  hostNetwork: false  # use the machines' addresses, for agents that have no route to pods
  storage:  # cannot be changed after installation
    size: 10Gi
    className: ""
  etcd:  # use the etcd storage backend; the servers then have no volumes
    endpoints: []
    secret: ""  # a Secret with ca.crt, and with tls.crt and tls.key for authentication. security: init needs it
    user: ""  # log in as this user instead, with the key "password" of that Secret
  resources:  # enough for 400 MB of data, or 10,000 agentless instances. With roles: applies to the catalog container
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 1Gi}
  roleResources:  # with roles: applies to each of the other containers
    requests: {cpu: 50m, memory: 96Mi}
    limits: {memory: 512Mi}
  serviceAccountName: ""  # an existing service account, for example with permissions on the backup bucket
  extraConfig: {}
  extraVolumes: []
  extraVolumeMounts: []
  podAnnotations: {}
  podLabels: {}
  extraEnv: []  # same format as a container's "env"
  extraEnvFrom: []
  podSecurityContext: {}  # replaces the default, which sets the user and group 10001
  containerSecurityContext: {}  # replaces the default, which sets a read-only root and no capabilities
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}  # replaces the rule that keeps the servers on different machines
  topologySpreadConstraints: []

clients:
  enabled: true  # run an agent on every Kubernetes node, in the host network
  secret: rostra-clients
  dataPath: /var/lib/rostra  # the host directory that stores the agent's identity
  registerPods: false  # register the pods of Services with the label rostra-sync=true
  podsTokenSecret: rostra-pods  # for registerPods: its key "token" holds a token with write permission on services
  createPodsToken: false  # with security: init, a Job creates that token from a UUID that you store in that Secret
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}
  extraConfig: {}
  extraVolumes: []
  extraVolumeMounts: []
  podAnnotations: {}
  podLabels: {}
  extraEnv: []  # same format as a container's "env"
  extraEnvFrom: []
  podSecurityContext: {}  # replaces the default, which sets the user and group 10001
  containerSecurityContext: {}  # replaces the default, which sets a read-only root and no capabilities
  priorityClassName: ""
  nodeSelector: {}
  tolerations:
    - {operator: Exists, effect: NoSchedule}
  affinity: {}

# Stateless replicas, which belong to no node. Both kinds also take the keys of "servers" from extraConfig to topologySpreadConstraints.
gatewayReplicas:  # the API and the console, behind the Service rostra-gateway-replica
  enabled: false
  replicas: 2
  autoscaled: false  # let your own autoscaler set the replica count
  strictReadiness: false  # remove partitioned pods from the Service; without a leader, it then has no endpoints, even for stale reads
  secret: ""  # default: clients.secret
  plainHTTP: false  # serve HTTP in addition to HTTPS, and gRPC without TLS
  clientAddress: ""  # identifies applications that register here: "peer" for pods, or the header of a proxy, such as X-Forwarded-For
  service: {type: ClusterIP, annotations: {}, clusterIP: ""}
  resources:  # two replicas serve 1,000 heartbeats per second. To remove a default, set requests or limits to null
    requests: {cpu: 500m, memory: 128Mi}
    limits: {memory: 512Mi}

dnsReplicas:  # behind the Service rostra-dns-replica, which answers without a token
  enabled: false
  replicas: 2
  autoscaled: false
  strictReadiness: false
  secret: ""
  service: {type: ClusterIP, annotations: {}, clusterIP: ""}
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}

externalChecks:  # the servers run the HTTP, TCP and gRPC checks of services that are registered through a gateway replica
  allow: []  # the networks that checks may connect to, such as the pod network; empty: disabled
  tokenSecret: rostra-runners  # its key "token" holds the runners' token. With security: init, store a UUID there; a Job creates the token

backups:
  to: ""  # s3://BUCKET/PREFIX, or a directory in servers.extraVolumeMounts. By default, with security: init, each server's own volume
  secret: ""  # a Secret with variables for S3: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT_URL
  # After the loss of all servers: the backup, directory or s3://BUCKET/PREFIX from which one server restores the cluster. It needs
  # servers.replicas=1, and backup.key in the Secret rostra-restore. When that server is ready, clear this value and add the others.
  restoreFrom: ""

service:  # the Service rostra, with the API and the console
  type: ClusterIP  # with another type, it has no DNS port
  annotations: {}

dns:  # the Service rostra-dns, which answers without a token
  type: ClusterIP
  annotations: {}
  clusterIP: ""  # a fixed address

ingress:  # to the Service rostra: its port https, or http with servers.plainHTTP
  enabled: false
  className: ""
  annotations: {}
  hosts: []  # DNS names
  tls: []  # as in an Ingress

serviceMonitor:  # for the Prometheus Operator: all agents, as the job rostra-NAMESPACE
  enabled: false
  labels: {}
  interval: ""

networkPolicy:
  enabled: false
  agents: []  # the networks of all machines with a client agent, such as 10.0.0.0/24
