# Servers without volumes, in any number, whose log is on an etcd cluster (docs/guides/operate/etcd.md). Write the addresses
# of its members below, and apply this instead of the StatefulSet in servers.yaml; its Services and its PodDisruptionBudget stay.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rostra-server
  labels: &labels
    app.kubernetes.io/name: rostra
    app.kubernetes.io/component: server
spec:
  replicas: 2
  minReadySeconds: 10
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: *labels
      containers:
        - name: agent
          image: rostra:0.4.0
          args:
            - agent
            - -server
            - -consensus-engine=etcd
            - -etcd-endpoint=etcd-0.etcd:2379
            - -etcd-endpoint=etcd-1.etcd:2379
            - -etcd-endpoint=etcd-2.etcd:2379
            - -node=$(POD_NAME)
            - -bind=0.0.0.0
            - -advertise=$(POD_IP)
            - -client=0.0.0.0
            - -data-dir=/var/lib/rostra
            - -metrics-addr=0.0.0.0:9107
            - -config-dir=/run/secrets/rostra
            - -retry-join=rostra-server
            # A pod that goes does not come back under its name.
            - -hcl=leave_on_terminate = true
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
          ports:
            - {name: server, containerPort: 8300}
            - {name: serf-lan, containerPort: 8301}
            - {name: serf-lan-udp, containerPort: 8301, protocol: UDP}
            - {name: http, containerPort: 8500}
            - {name: grpc, containerPort: 8502}
            - {name: dns-tcp, containerPort: 8600}
            - {name: dns-udp, containerPort: 8600, protocol: UDP}
            - {name: metrics, containerPort: 9107}
          # Ready: every role serves, a leader is known, the catalog has caught up. Alive: the event loop turns, whoever leads.
          readinessProbe:
            httpGet: {path: /health/ready, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /health/live, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          startupProbe:
            httpGet: {path: /health/live, port: metrics}
            periodSeconds: 2
            failureThreshold: 60
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/rostra}
            - {name: gossip-key, mountPath: /run/secrets/rostra, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        # The node's ID and its sockets. Nothing that must outlive the pod.
        - name: data
          emptyDir: {}
        - name: gossip-key
          secret:
            secretName: rostra-gossip
            optional: true
            defaultMode: 0440
        - name: tmp
          emptyDir: {}
