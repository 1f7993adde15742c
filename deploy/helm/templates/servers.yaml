{{- define "rostra.serverConfig" -}}
{{- $servers := .Values.servers }}
{{- $ports := omit (include "rostra.serverPorts" . | fromYaml) "metrics" -}}
{{ include "rostra.nodeConfig" . }}
server: true
{{- if .Values.ipv6 }}
bind_addr: "::"
{{- end }}
ui_config: {enabled: {{ .Values.ui }}}
client_addr: {{ ternary "0.0.0.0" "127.0.0.1" $servers.plainHTTP }}
addresses: {dns: 0.0.0.0, https: 0.0.0.0}
ports: {{ set $ports "https" (ternary -1 8501 (eq .Values.security "none")) | toJson }}
{{- if eq .Values.security "own" }}
tls:
  https: {cert_file: /run/secrets/rostra/cert.pem, key_file: /run/secrets/rostra/key.pem}
{{- end }}
{{- with .Values.backups.to }}
backup: {to: {{ quote . }}}
{{- end }}
{{- if $servers.etcd.endpoints }}
consensus_engine: etcd
etcd:
  endpoints: {{ toJson $servers.etcd.endpoints }}
  {{- if $servers.etcd.secret }}
  ca_file: /run/secrets/etcd/ca.crt
  {{- if $servers.etcd.user }}
  user: {{ quote $servers.etcd.user }}
  password_file: /run/secrets/etcd/password
  {{- else }}
  cert_file: /run/secrets/etcd/tls.crt
  key_file: /run/secrets/etcd/tls.key
  {{- end }}
  {{- end }}
leave_on_terminate: true  # a Deployment's replacement pod gets a new name
{{- end }}
{{- end }}

{{/* Settings for a server with an empty volume. They are not in the checksum, so changing them does not restart pods. */}}
{{- define "rostra.firstStart" -}}
{{- if .Values.backups.restoreFrom }}
init_from: {{ quote .Values.backups.restoreFrom }}
backup_key_file: /run/secrets/restore/backup.key
{{- else }}
bootstrap_expect: {{ .Values.servers.replicas }}
{{- if eq .Values.security "init" }}
init_from: /run/secrets/rostra/cluster.json
{{- end }}
{{- end }}
{{- end }}

{{- define "rostra.certificateNames" -}}
{{- $names := .Values.servers.certificateNames | default list }}
{{- range list "rostra" "rostra-server" }}
{{- $name := printf "%s.%s" . $.Release.Namespace }}
{{- $names = concat $names (list . $name (printf "%s.svc" $name) (printf "%s.svc.%s" $name ($.Values.clusterDomain | default "cluster.local"))) }}
{{- end }}
{{- join "," $names }}
{{- end }}

{{- $servers := .Values.servers }}
{{- $readsReplicas := not (empty (include "rostra.readsReplicas" .)) }}
{{- $selector := include "rostra.selector" "server" }}
{{- $labels := include "rostra.labels" (list . "server") }}
{{- $ports := include "rostra.serverPorts" . | fromYaml }}
{{- $files := include "rostra.configFiles" (list . $servers (include "rostra.serverConfig" .)) -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: rostra-server
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
data:
  0-first-start.json: {{ include "rostra.firstStart" . | fromYaml | toJson | quote }}
  {{- $files | nindent 2 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rostra-server
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
---
apiVersion: apps/v1
kind: {{ if $servers.etcd.endpoints }}Deployment{{ else }}StatefulSet{{ end }}
metadata:
  name: rostra-server
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  replicas: {{ $servers.replicas }}
  minReadySeconds: 10
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  {{- if $servers.etcd.endpoints }}
  # An old pod does not wait for a new one, for which there may be no free machine.
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 1}
  {{- else }}
  serviceName: rostra-server
  # Pods start in parallel, because none is ready without a leader. Updates replace one pod at a time, but only
  # update-policy.yaml makes them wait for a server that is down.
  podManagementPolicy: Parallel
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {{- $selector | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $servers.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote $servers.storage.size }}}
  {{- end }}
  template:
    metadata:
      labels: {{- include "rostra.labels" (list . "server" $servers.podLabels) | nindent 8 }}
      annotations: {{- merge (dict "checksum/config" (sha256sum $files)) (default dict $servers.podAnnotations) | toYaml | nindent 8 }}
    spec:
      {{- include "rostra.pod" (list . $servers) | nindent 6 }}
      automountServiceAccountToken: {{ $readsReplicas }}
      {{- if $servers.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      {{- if not $servers.affinity }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- $selector | nindent 18 }}
      {{- end }}
      containers:
        {{- range $number, $role := include "rostra.serverContainers" . | splitList " " }}
        {{- $metrics := ternary (printf "probe-%s" $role) "metrics" $servers.roles }}
        - name: {{ $role }}
          args:
            - {{ $role }}
            - -node=$(POD_NAME)
            - -advertise=$(POD_IP)
            - -metrics-addr={{ if $.Values.ipv6 }}[::]{{ else }}0.0.0.0{{ end }}:{{ add $ports.metrics $number }}
            {{- include "rostra.configFlags" (list $ "") | nindent 12 }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: CONSUL_HTTP_ADDR, value: "127.0.0.1:{{ $ports.http }}"}  # for commands in kubectl exec
            {{- /* Not in the ConfigMap: a pod of the previous release may still read it during an upgrade, and refuses unknown keys. */}}
            {{- if $readsReplicas }}
            - {name: ROSTRA_KUBERNETES_STATEFUL_SET, value: {{ $.Release.Namespace }}/rostra-server}
            {{- end }}
            {{- if eq $.Values.security "init" }}
            - {name: ROSTRA_CERTIFICATE_NAMES, value: {{ include "rostra.certificateNames" $ | quote }}}
            {{- end }}
            {{- if and ($.Values.externalChecks).allow (has $role (list "agent" "local")) }}
            - {name: ROSTRA_EXTERNAL_CHECKS_ENABLED, value: "true"}
            - {name: ROSTRA_EXTERNAL_CHECKS_ALLOW, value: {{ join "," $.Values.externalChecks.allow | quote }}}
            {{- if ne $.Values.security "none" }}
            # Optional, so that a missing Secret does not prevent a server from starting.
            - name: ROSTRA_EXTERNAL_CHECKS_TOKEN
              valueFrom: {secretKeyRef: {name: {{ include "rostra.runnersSecret" $ | quote }}, key: token, optional: true}}
            {{- end }}
            {{- end }}
            {{- with $servers.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- $sources := $servers.extraEnvFrom | default list }}
          {{- if and $.Values.backups.secret (has $role (list "agent" "gossip" "catalog")) }}
          # The catalog saves backups, and gossip reads the backup in backups.restoreFrom.
          {{- $sources = append $sources (dict "secretRef" (dict "name" $.Values.backups.secret)) }}
          {{- end }}
          {{- with $sources }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          # The Services still send requests to a deleted pod for a moment.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          ports:
            - {name: {{ $metrics }}, containerPort: {{ add $ports.metrics $number }}}
            {{- if has $role (list "agent" "gossip") }}
            - {name: serf-lan, containerPort: {{ $ports.serf_lan }}}
            - {name: serf-lan-udp, containerPort: {{ $ports.serf_lan }}, protocol: UDP}
            {{- end }}
            {{- if has $role (list "agent" "consensus") }}
            - {name: server, containerPort: 8300}
            {{- end }}
            {{- if and (has $role (list "agent" "catalog")) (eq $.Values.security "init") }}
            - {name: admission, containerPort: 8303}
            {{- end }}
            {{- if has $role (list "agent" "dns") }}
            - {name: dns-tcp, containerPort: {{ $ports.dns }}}
            - {name: dns-udp, containerPort: {{ $ports.dns }}, protocol: UDP}
            {{- end }}
            {{- if and (has $role (list "agent" "gateway")) (ne $.Values.security "none") }}
            - {name: https, containerPort: 8501}
            {{- end }}
            {{- if and (has $role (list "agent" "gateway")) $servers.plainHTTP }}
            - {name: http, containerPort: {{ $ports.http }}}
            - {name: grpc, containerPort: {{ $ports.grpc }}}
            {{- end }}
          resources: {{- ternary $servers.resources $servers.roleResources (has $role (list "agent" "catalog")) | default dict | toYaml | nindent 12 }}
          {{- include "rostra.container" (list $ $servers $metrics) | nindent 10 }}
            {{- if and (eq $.Values.security "init") (has $role (list "agent" "gossip")) }}
            - {name: restore, mountPath: /run/secrets/restore, readOnly: true}
            {{- end }}
        {{- end }}
      volumes:
        {{- if $servers.etcd.endpoints }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- with $servers.etcd.secret }}
        - name: etcd
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- if eq .Values.security "init" }}
        # This Secret exists only during a restore. The volume is always defined, so finishing a restore does not restart pods.
        - name: restore
          secret: {secretName: rostra-restore, optional: true, defaultMode: 0440}
        {{- end }}
        {{- include "rostra.volumes" (list . $servers "server" "cluster.json") | nindent 8 }}
