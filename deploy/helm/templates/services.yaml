{{- $selector := include "rostra.selector" "server" }}
{{- $labels := include "rostra.labels" (list . "server") }}
{{- $type := (.Values.service).type | default "ClusterIP" }}
{{- $ports := include "rostra.serverPorts" . | fromYaml -}}
# Agents find the servers by this name, so it must resolve before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: rostra-server
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- $selector | nindent 4 }}
  ports:
    - {name: server, port: 8300}
    - {name: serf-lan, port: {{ $ports.serf_lan }}}
    - {name: serf-lan-udp, port: {{ $ports.serf_lan }}, protocol: UDP}
    {{- if eq .Values.security "init" }}
    - {name: admission, port: 8303}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: rostra
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
  {{- with (.Values.service).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $type }}
  selector: {{- $selector | nindent 4 }}
  ports:
    {{- if ne .Values.security "none" }}
    - {name: https, port: 8501}
    {{- end }}
    {{- if .Values.servers.plainHTTP }}
    - {name: http, port: 8500, targetPort: {{ $ports.http }}}
    - {name: grpc, port: 8502, targetPort: {{ $ports.grpc }}}
    {{- end }}
    {{- /* DNS needs no token, so it is not published with the API. */}}
    {{- if eq $type "ClusterIP" }}
    - {name: dns-tcp, port: 8600, targetPort: {{ $ports.dns }}}
    - {name: dns-udp, port: 8600, targetPort: {{ $ports.dns }}, protocol: UDP}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: rostra-dns
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
  {{- with .Values.dns.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.dns.type | default "ClusterIP" }}
  {{- with .Values.dns.clusterIP }}
  clusterIP: {{ quote . }}
  {{- end }}
  selector: {{- $selector | nindent 4 }}
  ports:
    - {name: dns-tcp, port: 53, targetPort: {{ $ports.dns }}}
    - {name: dns-udp, port: 53, targetPort: {{ $ports.dns }}, protocol: UDP}
