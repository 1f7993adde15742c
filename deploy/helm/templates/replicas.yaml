{{/* The defaults of values.yaml, which are missing after "helm upgrade --reuse-values" from an old chart. Takes the role. */}}
{{- define "rostra.replicaDefaults" -}}
replicas: 2
resources:
  requests: {cpu: {{ ternary "500m" "100m" (eq . "gateway") }}, memory: 128Mi}
  limits: {memory: 512Mi}
{{- end }}

{{/* The configuration of a replica. Takes the root, its values, and its role. */}}
{{- define "rostra.replicaConfig" -}}
{{- $security := (index . 0).Values.security }}
{{- $isPlain := (index . 1).plainHTTP }}
{{- if eq (index . 2) "dns" -}}
addresses: {dns: 0.0.0.0}
# A deleted pod must keep responding until its readiness probe has failed. Until then, kube-proxy keeps its UDP flows.
performance: {leave_drain_time: 30s}
{{- else -}}
ui_config: {enabled: {{ (index . 0).Values.ui }}}
addresses: {https: 0.0.0.0, grpc: 0.0.0.0, http: {{ if $isPlain }}0.0.0.0{{ else }}127.0.0.1{{ end }}}
ports: {https: {{ ternary -1 8501 (eq $security "none") }}, grpc: 8502}
{{- if eq $security "own" }}
tls:
  https: {cert_file: /run/secrets/rostra/cert.pem, key_file: /run/secrets/rostra/key.pem}
  {{- if not $isPlain }}
  grpc: {cert_file: /run/secrets/rostra/cert.pem, key_file: /run/secrets/rostra/key.pem}
  {{- end }}
{{- else if not $isPlain }}
tls:
  grpc: {use_auto_cert: true}
{{- end }}
{{- end }}
{{- end }}

{{/* The ports of a replica's Service. Takes the same arguments. */}}
{{- define "rostra.replicaPorts" -}}
{{- if eq (index . 2) "dns" -}}
- {name: dns-tcp, port: 53, targetPort: 8600, protocol: TCP}
- {name: dns-udp, port: 53, targetPort: 8600, protocol: UDP}
{{- else }}
{{- if ne (index . 0).Values.security "none" }}
- {name: https, port: 8501, targetPort: 8501, protocol: TCP}
{{- end }}
{{- if (index . 1).plainHTTP }}
- {name: http, port: 8500, targetPort: 8500, protocol: TCP}
{{- end }}
- {name: grpc, port: 8502, targetPort: 8502, protocol: TCP}
{{- end }}
{{- end }}

{{- range $role := include "rostra.replicaRoles" . | fromYamlArray }}
{{- $own := include "rostra.replicaDefaults" $role | fromYaml }}
{{- range $key, $value := get $.Values (printf "%sReplicas" $role) }}
{{- $_ := set $own $key $value }}
{{- end }}
{{- $_ := set $own "secret" ($own.secret | default $.Values.clients.secret) }}
{{- $component := printf "%s-replica" $role }}
{{- $selector := include "rostra.selector" $component }}
{{- $labels := include "rostra.labels" (list $ $component) }}
{{- $ports := include "rostra.replicaPorts" (list $ $own $role) | fromYamlArray }}
{{- $files := include "rostra.configFiles" (list $ $own (include "rostra.replicaConfig" (list $ $own $role))) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: rostra-{{ $component }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
data: {{- $files | nindent 2 }}
---
apiVersion: v1
kind: Service
metadata:
  name: rostra-{{ $component }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
  {{- with ($own.service).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ ($own.service).type | default "ClusterIP" }}
  {{- if and (eq (lower (default "" $own.clientAddress)) "peer") (has ($own.service).type (list "LoadBalancer" "NodePort")) }}
  externalTrafficPolicy: Local  # the default replaces the client's address with that of a node
  {{- end }}
  {{- with ($own.service).clusterIP }}
  clusterIP: {{ quote . }}
  {{- end }}
  selector: {{- $selector | nindent 4 }}
  ports: {{- toYaml $ports | nindent 4 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rostra-{{ $component }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rostra-{{ $component }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  {{- if not $own.autoscaled }}
  replicas: {{ $own.replicas }}
  {{- end }}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  # An old pod stays until a new one is ready. Without servers, only the old one can respond.
  strategy:
    rollingUpdate: {maxSurge: 25%, maxUnavailable: 0}
  template:
    metadata:
      labels: {{- include "rostra.labels" (list $ $component $own.podLabels) | nindent 8 }}
      annotations: {{- merge (dict "checksum/config" (sha256sum $files)) (default dict $own.podAnnotations) | toYaml | nindent 8 }}
    spec:
      {{- include "rostra.pod" (list $ $own) | nindent 6 }}
      automountServiceAccountToken: false
      {{- if not $own.topologySpreadConstraints }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- $selector | nindent 14 }}
      {{- end }}
      containers:
        - name: {{ $role }}
          args:
            - {{ $role }}
            - -servers=rostra-server.{{ $.Release.Namespace }}.svc
            - -metrics-addr={{ if $.Values.ipv6 }}[::]{{ else }}0.0.0.0{{ end }}:9107
            {{- include "rostra.configFlags" (list $ "-invite-file=/run/secrets/rostra/invite") | nindent 12 }}
          {{- /* Not in the ConfigMap: a pod of the previous release may still read it during an upgrade, and refuses unknown keys. */}}
          {{- $variables := $own.extraEnv | default list }}
          {{- with $own.clientAddress }}
          {{- $variables = prepend $variables (dict "name" "ROSTRA_AGENTLESS_CLIENT_ADDRESS" "value" .) }}
          {{- end }}
          {{- with $variables }}
          env: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with $own.extraEnvFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          # The Service still sends requests to a deleted pod for a moment.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          ports:
            - {name: metrics, containerPort: 9107}
            {{- range $ports }}
            - {name: {{ .name }}, containerPort: {{ .targetPort }}, protocol: {{ .protocol }}}
            {{- end }}
          resources: {{- $own.resources | default dict | toYaml | nindent 12 }}
          {{- include "rostra.container" (list $ $own "metrics" "replica") | nindent 10 }}
      volumes: {{- include "rostra.volumes" (list $ $own $component "invite") | nindent 8 }}
{{- if $.Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: rostra-{{ $component }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- $selector | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- with $.Values.networkPolicy.agents }}
    # Kubernetes nodes: all ports.
    - from:
        {{- range . }}
        - ipBlock: {cidr: {{ quote . }}}
        {{- end }}
    {{- end }}
    # All pods: DNS, metrics, and the API if it needs a token.
    - from:
        - namespaceSelector: {}
      ports:
        - {port: 9107, protocol: TCP}
        {{- if or (eq $role "dns") (ne $.Values.security "none") }}
        {{- range $ports }}
        - {port: {{ .targetPort }}, protocol: {{ .protocol }}}
        {{- end }}
        {{- end }}
{{- end }}
{{- end }}
