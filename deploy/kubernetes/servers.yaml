# Three servers. Each pod keeps its name and its volume; its address may change, gossip tells the others.
apiVersion: v1
kind: Service
metadata:
  name: rostra-server
  labels: &labels
    app.kubernetes.io/name: rostra
    app.kubernetes.io/component: server
spec:
  # The pods' names must resolve before they are ready: they find each other by them.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - {name: server, port: 8300}
    - {name: serf-lan, port: 8301}
    - {name: serf-lan-udp, port: 8301, protocol: UDP}
---
apiVersion: v1
kind: Service
metadata:
  name: rostra
  labels: &labels
    app.kubernetes.io/name: rostra
    app.kubernetes.io/component: server
spec:
  selector: *labels
  ports:
    - {name: http, port: 8500}
    - {name: grpc, port: 8502}
    - {name: dns-tcp, port: 8600}
    - {name: dns-udp, port: 8600, protocol: UDP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rostra-server
  labels: &labels
    app.kubernetes.io/name: rostra
    app.kubernetes.io/component: server
spec:
  maxUnavailable: 1
  selector:
    matchLabels: *labels
---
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
  # All at once: the first is ready only once a leader is known, which takes two. An update goes one by one all the same.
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
        - name: agent
          image: rostra:0.4.0
          args:
            - agent
            - -server
            - -bootstrap-expect=3
            - -node=$(POD_NAME)
            - -bind=0.0.0.0
            - -advertise=$(POD_IP)
            - -client=0.0.0.0
            - -data-dir=/var/lib/rostra
            - -metrics-addr=0.0.0.0:9107
            - -config-dir=/run/secrets/rostra
            - -retry-join=rostra-server-0.rostra-server
            - -retry-join=rostra-server-1.rostra-server
            - -retry-join=rostra-server-2.rostra-server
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
            limits: {memory: 1Gi}  # for 400 MB of data: docs/guides/operate/operations.md, "How big a machine"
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
