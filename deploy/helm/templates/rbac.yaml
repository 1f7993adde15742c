{{- if .Values.clients.registerPods }}
{{- $labels := include "rostra.labels" (list . "client") -}}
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
{{- if include "rostra.readsReplicas" . }}
{{- $labels := include "rostra.labels" (list . "server") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: rostra-server
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [rostra-server], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: rostra-server
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: rostra-server}
subjects:
  - {kind: ServiceAccount, name: {{ .Values.servers.serviceAccountName | default "default" | quote }}, namespace: {{ .Release.Namespace }}}
{{- end }}
