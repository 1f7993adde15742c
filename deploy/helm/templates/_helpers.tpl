{{/* After "helm upgrade --reuse-values", the values that an old chart lacked are missing. So the templates have their defaults too. */}}

{{/* The labels that select a component. Selectors and claims cannot be changed, so these must stay as they are. */}}
{{- define "rostra.selector" -}}
app.kubernetes.io/name: rostra
app.kubernetes.io/component: {{ . }}
{{- end }}

{{/* All labels of an object or a pod. Takes the root, the component, and further labels, if any. */}}
{{- define "rostra.labels" -}}
{{- $root := index . 0 }}
{{- $labels := include "rostra.selector" (index . 1) | fromYaml }}
{{- $_ := set $labels "app.kubernetes.io/managed-by" $root.Release.Service }}
{{- $release := dict "app.kubernetes.io/instance" $root.Release.Name "app.kubernetes.io/version" $root.Chart.AppVersion }}
{{- range concat (slice . 2) (list $root.Values.commonLabels $release) }}
{{- $labels = merge $labels (default dict .) }}
{{- end }}
{{- toYaml $labels }}
{{- end }}

{{/* Not empty if a stopping server reads the replica count from Kubernetes. On etcd, it always leaves. */}}
{{- define "rostra.readsReplicas" -}}
{{- $wanted := .Values.servers.leaveOnScaleDown }}
{{- if kindIs "invalid" $wanted }}
{{- /* An upgrade keeps the servers' current setting: the user may lack permission to create or read Roles. */}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace "rostra-server" | toJson }}
{{- $wanted = or .Release.IsInstall (contains "ROSTRA_KUBERNETES_STATEFUL_SET" $running) }}
{{- end }}
{{- if and $wanted (not .Values.servers.etcd.endpoints) }}true{{ end }}
{{- end }}

{{/* The containers of a server, separated by spaces. */}}
{{- define "rostra.serverContainers" -}}
{{ ternary "gossip consensus catalog local dns gateway" "agent" .Values.servers.roles }}
{{- end }}

{{/* The list of the roles that also run as replicas. */}}
{{- define "rostra.replicaRoles" -}}
{{- if (.Values.dnsReplicas).enabled }}
- dns
{{- end }}
{{- if (.Values.gatewayReplicas).enabled }}
- gateway
{{- end }}
{{- end }}

{{- define "rostra.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{/* The ports of a server. On the host network, the default ports are reserved for the client agent. */}}
{{- define "rostra.serverPorts" -}}
{{- $shift := ternary 10 0 .Values.servers.hostNetwork -}}
serf_lan: {{ add 8301 $shift }}
http: {{ add 8500 $shift }}
grpc: {{ add 8502 $shift }}
dns: {{ add 8600 $shift }}
metrics: {{ add 9107 $shift }}
{{- end }}

{{/* The configuration that servers and clients share. */}}
{{- define "rostra.nodeConfig" -}}
data_dir: /var/lib/rostra
retry_join: ["rostra-server.{{ .Release.Namespace }}.svc:{{ (include "rostra.serverPorts" . | fromYaml).serf_lan }}"]
retry_interval: 5s
{{- end }}

{{/* The configuration that agents and replicas share. */}}
{{- define "rostra.sharedConfig" -}}
{{- if eq .Values.security "own" }}
acl: {enabled: true, default_policy: deny}
tls:
  internal_rpc:
    ca_file: /run/secrets/rostra/ca.pem
    cert_file: /run/secrets/rostra/cert.pem
    key_file: /run/secrets/rostra/key.pem
    verify_incoming: true
    verify_server_hostname: true
{{- end }}
{{- end }}

{{/* The files of a ConfigMap, in the order in which an agent reads them. Takes the root, a component's values, and its configuration. */}}
{{- define "rostra.configFiles" -}}
{{- $root := index . 0 -}}
1-chart.json: {{ merge (index . 2 | fromYaml) (include "rostra.sharedConfig" $root | fromYaml) | toPrettyJson | toYaml }}
{{- range $name, $extra := dict "2-all" $root.Values.extraConfig "3-own" (index . 1).extraConfig }}
{{- if and $extra (kindIs "string" $extra) }}
{{ $name }}.hcl: {{ quote $extra }}
{{- else if $extra }}
{{ $name }}.json: {{ toPrettyJson $extra | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{/* The flags that name the configuration, and the Secret. Takes the root, and the flag for security: init, if any. */}}
{{- define "rostra.configFlags" -}}
{{- $security := (index . 0).Values.security -}}
- -config-dir=/etc/rostra.d
{{- if eq $security "init" }}
{{- with index . 1 }}
- {{ . }}
{{- end }}
{{- else if eq $security "own" }}
- -config-file=/run/secrets/rostra/secrets.hcl
{{- else }}
- -config-dir=/run/secrets/rostra
{{- end }}
{{- end }}

{{/* Fields common to all pods. Takes the root, and a component's values. */}}
{{- define "rostra.pod" -}}
enableServiceLinks: false
terminationGracePeriodSeconds: 60
securityContext:
  {{- with (index . 1).podSecurityContext }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
  {{- end }}
{{- with (index . 0).Values.image.pullSecrets }}
imagePullSecrets:
{{- range . }}
  - name: {{ quote . }}
{{- end }}
{{- end }}
{{- range $key, $value := pick (index . 1) "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" }}
{{- if $value }}
{{ dict $key $value | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{/* The volumes other than "data". Takes the root, a component's values, its name, and the only key that security: init mounts. */}}
{{- define "rostra.volumes" -}}
{{- $security := (index . 0).Values.security -}}
- name: config
  configMap: {name: rostra-{{ index . 2 }}}
- name: {{ include "rostra.secretVolume" (index . 0) }}
  secret:
    secretName: {{ quote (index . 1).secret }}
    defaultMode: 0440
    {{- if eq $security "init" }}
    items: [{key: {{ index . 3 }}, path: {{ index . 3 }}}]
    {{- else if eq $security "none" }}
    optional: true
    {{- end }}
- name: tmp
  emptyDir: {}
{{- with (index . 1).extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* An unsecured cluster keeps the volume name from the 0.3 manifests. Otherwise, Helm would leave that volume in their pods. */}}
{{- define "rostra.secretVolume" -}}
{{ ternary "gossip-key" "secrets" (eq .Values.security "none") }}
{{- end }}

{{/* Takes a component's values. */}}
{{- define "rostra.containerSecurity" -}}
securityContext:
  {{- with .containerSecurityContext }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  {{- end }}
{{- end }}

{{/* Fields common to all agent containers. Takes the root, a component's values, the probe port name, and "replica" for a replica. */}}
{{- define "rostra.container" -}}
{{- $isNode := ne (last .) "replica" -}}
{{ include "rostra.image" (index . 0) }}
# Readiness: all roles are serving, a leader is known, and a server is a voter. Liveness: the event loop responds, even without a leader.
# A replica stays ready without a leader, unless it has strictReadiness.
readinessProbe:
  {{- if (index . 1).strictReadiness }}
  httpGet: {path: /health/connected, port: {{ index . 2 }}}
  periodSeconds: 2
  {{- else }}
  httpGet: {path: "/health/ready{{ if $isNode }}?voter{{ end }}", port: {{ index . 2 }}}
  periodSeconds: 5
  {{- end }}
  timeoutSeconds: 3
livenessProbe:
  httpGet: {path: /health/live, port: {{ index . 2 }}}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
startupProbe:
  httpGet: {path: /health/live, port: {{ index . 2 }}}
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 300
{{ include "rostra.containerSecurity" (index . 1) }}
volumeMounts:
  {{- if $isNode }}
  - {name: data, mountPath: /var/lib/rostra}
  {{- end }}
  - {name: config, mountPath: /etc/rostra.d, readOnly: true}
  - {name: {{ include "rostra.secretVolume" (index . 0) }}, mountPath: /run/secrets/rostra, readOnly: true}
  {{- if dig "etcd" "secret" "" (index . 1) }}
  - {name: etcd, mountPath: /run/secrets/etcd, readOnly: true}
  {{- end }}
  - {name: tmp, mountPath: /tmp}
  {{- with (index . 1).extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/* The default is repeated here for "helm upgrade --reuse-values" from an old chart. */}}
{{- define "rostra.runnersSecret" -}}
{{ (.Values.externalChecks).tokenSecret | default "rostra-runners" }}
{{- end }}
