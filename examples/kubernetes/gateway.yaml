# Stateless replicas that serve the HTTP API, the gRPC API and the web console.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: gateway
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0} # without servers, only an old pod can respond
  selector:
    matchLabels:
      app.kubernetes.io/name: rostra-replica
      app.kubernetes.io/component: gateway
  template:
    metadata:
      labels:
        app.kubernetes.io/name: rostra-replica
        app.kubernetes.io/component: gateway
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
              app.kubernetes.io/component: gateway
      containers:
        - name: gateway
          image: rostra:0.13.0
          args:
            - gateway
            - -servers=consensus-0.servers,consensus-1.servers,consensus-2.servers
            - -client=0.0.0.0
            - -metrics-addr=0.0.0.0:9107
            - -ui
          lifecycle:
            preStop:
              sleep: {seconds: 5} # the Service still sends requests to a deleted pod for a moment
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
  name: gateway
spec:
  selector:
    app.kubernetes.io/name: rostra-replica
    app.kubernetes.io/component: gateway
  ports:
    - {name: http, port: 8500}
    - {name: grpc, port: 8502}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gateway
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: rostra-replica
      app.kubernetes.io/component: gateway
