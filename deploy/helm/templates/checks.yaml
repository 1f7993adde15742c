{{- /* Rejects conflicting values. values.schema.json validates individual values. */ -}}
{{- $servers := .Values.servers }}
{{- $clients := .Values.clients }}
{{- if and $servers.etcd.endpoints (eq .Values.security "init") (not $servers.etcd.secret) }}
{{- fail "servers.etcd.secret: etcd stores all secrets of the cluster, so it requires TLS and authentication. Specify a Secret with the credentials" }}
{{- end }}
{{- if and $servers.etcd.secret (not $servers.etcd.endpoints) }}
{{- fail "servers.etcd.secret: only valid with the etcd backend. Set servers.etcd.endpoints" }}
{{- end }}
{{- if and $servers.etcd.user (not $servers.etcd.secret) }}
{{- fail "servers.etcd.user: requires a Secret with the password. Set servers.etcd.secret" }}
{{- end }}
{{- if and $clients.enabled (eq $clients.secret $servers.secret) (ne .Values.security "none") }}
{{- fail "clients.secret: must differ from servers.secret, which gives full control of the cluster" }}
{{- end }}
{{- range $key, $own := pick .Values "dnsReplicas" "gatewayReplicas" }}
{{- if and $own.enabled (eq ($own.secret | default $clients.secret) $servers.secret) (ne $.Values.security "none") }}
{{- fail (printf "%s.secret: must differ from servers.secret, which gives full control of the cluster" $key) }}
{{- end }}
{{- end }}
{{- if (.Values.dnsReplicas).clientAddress }}
{{- fail "dnsReplicas.clientAddress: a DNS replica does not accept registrations. Set gatewayReplicas.clientAddress" }}
{{- end }}
{{- if (.Values.dnsReplicas).plainHTTP }}
{{- fail "dnsReplicas.plainHTTP: a DNS replica has no HTTP API. Set gatewayReplicas.plainHTTP" }}
{{- end }}
{{- if and (.Values.gatewayReplicas).enabled (eq .Values.security "none") (not .Values.gatewayReplicas.plainHTTP) }}
{{- fail "gatewayReplicas.plainHTTP: must be true with security: none, because a gateway has no other port. Plain HTTP gives every client full control" }}
{{- end }}
{{- if and $clients.registerPods (not $clients.enabled) }}
{{- fail "clients.registerPods: requires client agents, which register the pods. Set clients.enabled=true" }}
{{- end }}
{{- if and $clients.createPodsToken (not (and $clients.registerPods (eq .Values.security "init"))) }}
{{- fail "clients.createPodsToken: requires clients.registerPods=true and security: init" }}
{{- end }}
{{- if and $servers.certificateNames (ne .Values.security "init") }}
{{- fail "servers.certificateNames: requires security: init, with which the servers issue their own certificates" }}
{{- end }}
{{- if and (.Values.ingress).enabled (not .Values.ingress.hosts) }}
{{- fail "ingress.hosts: at least one host is required" }}
{{- end }}
{{- $isPublished := or (.Values.ingress).enabled (ne ((.Values.service).type | default "ClusterIP") "ClusterIP") }}
{{- if and $isPublished (eq .Values.security "none") (not $servers.plainHTTP) }}
{{- fail "servers.plainHTTP: must be true with security: none, because there is no other port for an Ingress or service.type. Plain HTTP gives every client full control" }}
{{- end }}
{{- if and .Values.networkPolicy.enabled $servers.hostNetwork }}
{{- fail "networkPolicy.enabled: a NetworkPolicy has no effect with servers.hostNetwork. Use the host firewall" }}
{{- end }}
{{- if and .Values.networkPolicy.enabled $clients.enabled (not .Values.networkPolicy.agents) }}
{{- fail "networkPolicy.agents: list the node networks, or their client agents cannot reach the servers" }}
{{- end }}
{{- if and .Values.backups.secret (not (hasPrefix "s3://" .Values.backups.to)) }}
{{- fail "backups.secret: only valid with S3. Set backups.to=s3://BUCKET/PREFIX" }}
{{- end }}
{{- if and .Values.backups.restoreFrom (ne .Values.security "init") }}
{{- fail "backups.restoreFrom: requires security: init. Otherwise start an empty cluster, and run rostra snapshot restore" }}
{{- end }}
{{- /* A server that has lost its volume and cannot reach the other servers would bootstrap a second cluster. */}}
{{- if and .Values.backups.restoreFrom (ne (int $servers.replicas) 1) }}
{{- fail "backups.restoreFrom: one server restores the backup, so set servers.replicas=1. To add the others afterwards, set backups.restoreFrom=\"\"" }}
{{- end }}
{{- range $key, $place := pick .Values.backups "to" "restoreFrom" }}
{{- if hasPrefix "/" $place }}
{{- $isMounted := false }}
{{- range append (default list $servers.extraVolumeMounts) (dict "mountPath" "/var/lib/rostra") }}
{{- $isMounted = or $isMounted (hasPrefix (printf "%s/" (clean .mountPath)) (printf "%s/" (clean $place))) }}
{{- end }}
{{- if not $isMounted }}
{{- fail (printf "backups.%s: this directory is not on a volume. Add one to servers.extraVolumes and servers.extraVolumeMounts" $key) }}
{{- end }}
{{- end }}
{{- end }}
