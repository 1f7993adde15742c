{{- if .Values.clients.registerPods }}
{{- $labels := include "rostra.labels" "client" -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: rostra-client
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: rostra-client-{{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [services], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: rostra-client-{{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: rostra-client-{{ .Release.Namespace }}}
subjects:
  - {kind: ServiceAccount, name: rostra-client, namespace: {{ .Release.Namespace }}}
{{- end }}
