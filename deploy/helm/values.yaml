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

ui: true  # the web console, on the servers

# Configuration for all agents: a map with the keys of a JSON file, or text in HCL. It overrides that of the chart.
# It is stored in a ConfigMap, so keep secrets out of it.
extraConfig: {}

servers:
  replicas: 3  # each needs a machine of its own
  secret: rostra-servers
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
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}
  extraConfig: {}
  extraVolumes: []
  extraVolumeMounts: []
  podAnnotations: {}
  priorityClassName: ""
  nodeSelector: {}
  tolerations:
    - {operator: Exists, effect: NoSchedule}
  affinity: {}

backups:
  to: ""  # s3://BUCKET/PREFIX, or a folder of servers.extraVolumeMounts. By default, with security: init, each server's own volume
  secret: ""  # a Secret with variables for S3: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT_URL
  # After the loss of all servers: the backup, folder or s3://BUCKET/PREFIX from which one server begins the cluster again. It needs
  # servers.replicas=1, and backup.key in the Secret rostra-restore. When that server is ready, empty this value and add the others.
  restoreFrom: ""

dns:
  clusterIP: ""  # a fixed address for the Service rostra-dns

networkPolicy:
  enabled: false
  agents: []  # the networks of all machines with a client agent, such as 10.0.0.0/24
