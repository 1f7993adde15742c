{{- if .Values.networkPolicy.enabled }}
{{- $selector := include "rostra.selector" "server" }}
{{- $labels := include "rostra.labels" (list . "server") -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: rostra
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- $selector | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Agents: the server port, gossip, admission, and the API.
    - from:
        - podSelector:
            matchLabels: {{- $selector | nindent 14 }}
        {{- range .Values.networkPolicy.agents }}
        - ipBlock: {cidr: {{ quote . }}}
        {{- end }}
      ports:
        - {port: 8300, endPort: 8303, protocol: TCP}
        - {port: 8301, endPort: 8302, protocol: UDP}
        - {port: 8500, endPort: 8502, protocol: TCP}
    {{- with include "rostra.replicaRoles" . | fromYamlArray }}
    # Replicas: the server port and admission.
    - from:
        {{- range . }}
        - podSelector:
            matchLabels: {{- include "rostra.selector" (printf "%s-replica" .) | nindent 14 }}
        {{- end }}
      ports:
        - {port: 8300, protocol: TCP}
        - {port: 8303, protocol: TCP}
    {{- end }}
    # All pods: DNS, metrics, and the API if it needs a token.
    - from:
        - namespaceSelector: {}
        {{- range .Values.networkPolicy.agents }}
        - ipBlock: {cidr: {{ quote . }}}
        {{- end }}
      ports:
        - {port: 8600, protocol: TCP}
        - {port: 8600, protocol: UDP}
        - {port: 9107, endPort: 9112, protocol: TCP}
        {{- if ne .Values.security "none" }}
        - {port: 8500, endPort: 8502, protocol: TCP}
        {{- end }}
{{- end }}
