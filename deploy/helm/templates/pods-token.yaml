{{/* It reads cluster.json, so it runs only where a server may run. */}}
{{- define "rostra.podsTokenPod" -}}
{{- $servers := .Values.servers -}}
metadata:
  labels: {{- include "rostra.labels" (list . "pods-token") | nindent 4 }}
spec:
  {{- include "rostra.pod" (list . (omit $servers "affinity" "topologySpreadConstraints")) | nindent 2 }}
  {{- with ($servers.affinity).nodeAffinity }}
  affinity:
    nodeAffinity: {{- toYaml . | nindent 6 }}
  {{- end }}
  automountServiceAccountToken: false
  restartPolicy: Never
  containers:
    - name: create
      {{- include "rostra.image" . | nindent 6 }}
      command:
        - python
        - -Iuc
        - {{ .Files.Get "files/pods_token.py" | toYaml | indent 8 | trim }}
      args: ["rostra.{{ .Release.Namespace }}.svc:8501", /run/secrets/rostra/cluster.json]
      env:
        - {name: PODS_TOKEN, valueFrom: {secretKeyRef: {name: {{ quote .Values.clients.podsTokenSecret }}, key: token}}}
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {memory: 64Mi}
      {{- include "rostra.containerSecurity" $servers | nindent 6 }}
      volumeMounts:
        - {name: secrets, mountPath: /run/secrets/rostra, readOnly: true}
  volumes:
    - name: secrets
      secret:
        secretName: {{ quote $servers.secret }}
        defaultMode: 0440
        items: [{key: cluster.json, path: cluster.json}]
{{- end }}

{{- if .Values.clients.createPodsToken }}
{{- $pod := include "rostra.podsTokenPod" . -}}
# It is no hook, so it also runs after "helm template". The pod of a Job cannot be changed, so another pod gives another name.
apiVersion: batch/v1
kind: Job
metadata:
  name: rostra-pods-token-{{ sha256sum $pod | trunc 8 }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "rostra.labels" (list . "pods-token") | nindent 4 }}
spec:
  template: {{- $pod | nindent 4 }}
{{- end }}
