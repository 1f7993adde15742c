# The guide is docs/guides/operate/kubernetes.md. The objects have fixed names, so a namespace holds one release.

image:
  repository: rostra
  tag: ""  # default: the version of the chart
  pullPolicy: IfNotPresent
  pullSecrets: []  # names of Secrets

# What protects the cluster, and what servers.secret and clients.secret contain.
#   init  TLS, a gossip key and access control, from "rostra init" or "rostra secrets export": cluster.json for servers, invite for clients.
#   own   The same from files of your own: ca.pem, cert.pem, key.pem, and secrets.hcl with the gossip key and the tokens.
#   none  Nothing: anyone who reaches an agent has full control. The Secrets are optional, and hold configuration files.
security: init

ui: true  # the web console, on the servers and the gateway replicas

commonLabels: {}  # for all objects and pods
clusterDomain: cluster.local  # that of Kubernetes, for the names in the servers' certificates
ipv6: false  # set it if the first address of the pods and machines is an IPv6 address

# Configuration for all agents and replicas: a map with the keys of a JSON file, or text in HCL. It overrides that of the chart.
# It is stored in a ConfigMap, so keep secrets out of it.
extraConfig: {}

servers:
  replicas: 3  # each needs a machine of its own
  # A stopping server reads the replicas from Kubernetes, and leaves Raft if its pod will not return. The chart makes a Role for that.
  leaveOnScaleDown: null  # true or false. null: true in a new installation, and unchanged in an upgrade
  secret: rostra-servers
  certificateNames: []  # with security: init, DNS names in their certificates beside those of the Services
  roles: false  # six containers in each pod, one for each role
  plainHTTP: false  # offer HTTP and gRPC without TLS to other pods, beside HTTPS
  hostNetwork: false  # use the machines' addresses, for agents that have no route to pods
  storage:  # Kubernetes refuses a later change
    size: 10Gi
    className: ""
  etcd:  # keep the log there, in servers without volumes
    endpoints: []
    secret: ""  # a Secret with ca.crt, and with tls.crt and tls.key for the login. security: init needs it
    user: ""  # log in as this user instead, with the key "password" of that Secret
  resources:  # enough for 400 MB of data. With roles: those of the catalog
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 1Gi}
  roleResources:  # with roles: those of each other container
    requests: {cpu: 50m, memory: 96Mi}
    limits: {memory: 512Mi}
  serviceAccountName: ""  # an account of yours, for example with rights on the bucket of the backups
  extraConfig: {}
  extraVolumes: []
  extraVolumeMounts: []
  podAnnotations: {}
  podLabels: {}
  extraEnv: []  # as "env" of a container
  extraEnvFrom: []
  podSecurityContext: {}  # replaces the chart's, which has the user and group 10001
  containerSecurityContext: {}  # replaces the chart's, which has a read-only root and no capabilities
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}  # replaces the rule that keeps the servers on different machines
  topologySpreadConstraints: []

clients:
  enabled: true  # an agent on every machine, in the machine's network
  secret: rostra-clients
  dataPath: /var/lib/rostra  # the folder of the machine that keeps the agent's identity
  registerPods: false  # register the pods of Services with the label rostra-sync=true
  podsTokenSecret: rostra-pods  # for registerPods: its key "token" has a token that may write services
  createPodsToken: false  # with security: init, a Job creates that token from a UUID that you have put there
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}
  extraConfig: {}
  extraVolumes: []
  extraVolumeMounts: []
  podAnnotations: {}
  podLabels: {}
  extraEnv: []  # as "env" of a container
  extraEnvFrom: []
  podSecurityContext: {}  # replaces the chart's, which has the user and group 10001
  containerSecurityContext: {}  # replaces the chart's, which has a read-only root and no capabilities
  priorityClassName: ""
  nodeSelector: {}
  tolerations:
    - {operator: Exists, effect: NoSchedule}
  affinity: {}

# Stateless replicas, which belong to no node. Both kinds also take the keys of "servers" from extraConfig to topologySpreadConstraints.
gatewayReplicas:  # the API and the console, behind the Service rostra-gateway-replica
  enabled: false
  replicas: 2
  autoscaled: false  # leave the number to an autoscaler of yours
  secret: ""  # default: clients.secret
  plainHTTP: false  # offer HTTP beside HTTPS, and gRPC without TLS
  service: {type: ClusterIP, annotations: {}, clusterIP: ""}
  resources:  # to remove a default, set requests or limits to null
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}

dnsReplicas:  # behind the Service rostra-dns-replica, which answers without a token
  enabled: false
  replicas: 2
  autoscaled: false
  secret: ""
  service: {type: ClusterIP, annotations: {}, clusterIP: ""}
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}

backups:
  to: ""  # s3://BUCKET/PREFIX, or a folder of servers.extraVolumeMounts. By default, with security: init, each server's own volume
  secret: ""  # a Secret with variables for S3: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT_URL
  # After the loss of all servers: the backup, folder or s3://BUCKET/PREFIX from which one server begins the cluster again. It needs
  # servers.replicas=1, and backup.key in the Secret rostra-restore. When that server is ready, empty this value and add the others.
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
