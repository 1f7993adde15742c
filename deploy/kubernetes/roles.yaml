# Every service by itself: the servers of servers.yaml with one container for each role in a pod, and DNS as a Deployment of its own that
# scales without them. Apply this instead of the StatefulSet in servers.yaml; its Services and its PodDisruptionBudget stay.
#
# The containers of a pod are one node: they share its network and its volume, where each role listens on a unix socket.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rostra-server
  labels: &labels
    app.kubernetes.io/name: rostra
    app.kubernetes.io/component: server
spec:
  serviceName: rostra-server
  replicas: 3
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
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
        - name: gossip
          image: rostra:0.4.0
          args:
            - gossip
            - -server
            - -bootstrap-expect=3
            - -node=$(POD_NAME)
            - -bind=0.0.0.0
            - -advertise=$(POD_IP)
            - -retry-join=rostra-server-0.rostra-server
            - -retry-join=rostra-server-1.rostra-server
            - -retry-join=rostra-server-2.rostra-server
            - -data-dir=/var/lib/rostra
            - -metrics-addr=0.0.0.0:9107
            - -config-dir=/run/secrets/rostra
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
            - {name: serf-lan, containerPort: 8301}
            - {name: serf-lan-udp, containerPort: 8301, protocol: UDP}
            - {name: health-gossip, containerPort: 9107}
          readinessProbe:
            httpGet: {path: /health/ready, port: health-gossip}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /health/live, port: health-gossip}
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: &resources
            requests: {cpu: 50m, memory: 96Mi}
            limits: {memory: 512Mi}
          securityContext: &confined
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts: &mounts
            - {name: data, mountPath: /var/lib/rostra}
            - {name: tmp, mountPath: /tmp}
            - {name: gossip-key, mountPath: /run/secrets/rostra, readOnly: true}
        - name: consensus
          image: rostra:0.4.0
          args:
            - consensus
            - -server
            - -bootstrap-expect=3
            - -bind=0.0.0.0
            - -data-dir=/var/lib/rostra
            - -metrics-addr=0.0.0.0:9108
          ports:
            - {name: server, containerPort: 8300}
            - {name: health-consensus, containerPort: 9108}
          readinessProbe:
            httpGet: {path: /health/ready, port: health-consensus}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /health/live, port: health-consensus}
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: *resources
          securityContext: *confined
          volumeMounts: *mounts
        - name: catalog
          image: rostra:0.4.0
          args:
            - catalog
            - -data-dir=/var/lib/rostra
            - -metrics-addr=0.0.0.0:9109
          ports:
            - {name: health-catalog, containerPort: 9109}
          readinessProbe:
            httpGet: {path: /health/ready, port: health-catalog}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /health/live, port: health-catalog}
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 50m, memory: 96Mi}
            limits: {memory: 1Gi}  # for 400 MB of data: docs/guides/operate/operations.md, "How big a machine"
          securityContext: *confined
          volumeMounts: *mounts
        - name: local
          image: rostra:0.4.0
          args:
            - local
            - -data-dir=/var/lib/rostra
            - -metrics-addr=0.0.0.0:9110
          ports:
            - {name: health-local, containerPort: 9110}
          readinessProbe:
            httpGet: {path: /health/ready, port: health-local}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /health/live, port: health-local}
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: *resources
          securityContext: *confined
          volumeMounts: *mounts
        - name: dns
          image: rostra:0.4.0
          args:
            - dns
            - -client=0.0.0.0
            - -data-dir=/var/lib/rostra
            - -metrics-addr=0.0.0.0:9111
          ports:
            - {name: dns-tcp, containerPort: 8600}
            - {name: dns-udp, containerPort: 8600, protocol: UDP}
            - {name: health-dns, containerPort: 9111}
          readinessProbe:
            httpGet: {path: /health/ready, port: health-dns}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /health/live, port: health-dns}
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: *resources
          securityContext: *confined
          volumeMounts: *mounts
        - name: gateway
          image: rostra:0.4.0
          args:
            - gateway
            - -client=0.0.0.0
            - -data-dir=/var/lib/rostra
            - -metrics-addr=0.0.0.0:9112
          ports:
            - {name: http, containerPort: 8500}
            - {name: grpc, containerPort: 8502}
            - {name: health-gateway, containerPort: 9112}
          readinessProbe:
            httpGet: {path: /health/ready, port: health-gateway}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /health/live, port: health-gateway}
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: *resources
          securityContext: *confined
          volumeMounts: *mounts
      volumes:
        - name: gossip-key
          secret:
            secretName: rostra-gossip
            optional: true
            defaultMode: 0440
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: *labels
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
---
# DNS on its own: it keeps nothing and lives on the catalogs' streams at the public gRPC port.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rostra-dns
  labels: &dns
    app.kubernetes.io/name: rostra
    app.kubernetes.io/component: dns
spec:
  replicas: 2
  selector:
    matchLabels: *dns
  template:
    metadata:
      labels: *dns
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: dns
          image: rostra:0.4.0
          args:
            - dns
            - -catalog=rostra:8502
            - -client=0.0.0.0
            - -metrics-addr=0.0.0.0:9107
          ports:
            - {name: dns-tcp, containerPort: 8600}
            - {name: dns-udp, containerPort: 8600, protocol: UDP}
            - {name: metrics, containerPort: 9107}
          readinessProbe:
            httpGet: {path: /health/ready, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /health/live, port: metrics}
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 100m, memory: 96Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {}
---
apiVersion: v1
kind: Service
metadata:
  name: rostra-dns
  labels: &dns
    app.kubernetes.io/name: rostra
    app.kubernetes.io/component: dns
spec:
  selector: *dns
  ports:
    - {name: dns-tcp, port: 53, targetPort: dns-tcp}
    - {name: dns-udp, port: 53, targetPort: dns-udp, protocol: UDP}
