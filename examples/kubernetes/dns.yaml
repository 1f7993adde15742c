# Stateless replicas that resolve .consul names.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: dns
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0} # without servers, only an old pod can respond
  selector:
    matchLabels:
      app.kubernetes.io/name: rostra-replica
      app.kubernetes.io/component: dns
  template:
    metadata:
      labels:
        app.kubernetes.io/name: rostra-replica
        app.kubernetes.io/component: dns
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: rostra-replica
              app.kubernetes.io/component: dns
      containers:
        - name: dns
          image: rostra:0.13.0
          args:
            - dns
            - -servers=consensus-0.servers,consensus-1.servers,consensus-2.servers
            - -client=0.0.0.0
            - -metrics-addr=0.0.0.0:9107
          env:
            # A deleted pod must keep responding until its readiness probe has failed. Until then, kube-proxy keeps its UDP flows.
            - {name: ROSTRA_PERFORMANCE_LEAVE_DRAIN_TIME, value: 30s}
          readinessProbe:
            httpGet: {path: /health/ready, port: 9107}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /health/live, port: 9107}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          resources:
            requests: {cpu: 50m, memory: 96Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {}
---
apiVersion: v1
kind: Service
metadata:
  name: dns
spec:
  selector:
    app.kubernetes.io/name: rostra-replica
    app.kubernetes.io/component: dns
  ports:
    - {name: dns-udp, port: 53, targetPort: 8600, protocol: UDP}
    - {name: dns-tcp, port: 53, targetPort: 8600, protocol: TCP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dns
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: rostra-replica
      app.kubernetes.io/component: dns
