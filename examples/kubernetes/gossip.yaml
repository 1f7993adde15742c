# Gossip tracks the members, and holds each server's identity.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: gossip
spec:
  replicas: 3
  serviceName: servers
  podManagementPolicy: Parallel # no pod is ready without the others
  selector:
    matchLabels:
      app.kubernetes.io/name: rostra-server
      app.kubernetes.io/component: gossip
  template:
    metadata:
      labels:
        app.kubernetes.io/name: rostra-server
        app.kubernetes.io/component: gossip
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
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: gossip
          image: rostra:0.13.0
          args:
            - gossip
            - -node=server-$(INDEX)
            - -gossip=gossip-$(INDEX).servers
            - -consensus=consensus-$(INDEX).servers
            - -catalog=catalog-$(INDEX).servers
          envFrom:
            - configMapRef: {name: servers}
          env:
            - name: INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
          readinessProbe:
            httpGet: {path: "/health/ready?voter", port: 9107}
            initialDelaySeconds: 75 # the others need time to find a new pod, because DNS caches its old address for 30 s
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /health/live, port: 9107}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          resources:
            requests: {cpu: 25m, memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/rostra}
            - {name: tmp, mountPath: /tmp}
        # The health checker runs the HTTP and TCP checks. It finds gossip through a socket in the shared volume.
        - name: local
          image: rostra:0.13.0
          args:
            - local
            - -node=server-$(INDEX)
            - -consensus=consensus-$(INDEX).servers
            - -catalog=catalog-$(INDEX).servers
            - -metrics-addr=0.0.0.0:9108
          envFrom:
            - configMapRef: {name: servers}
          env:
            - name: INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
          readinessProbe:
            httpGet: {path: /health/ready, port: 9108}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /health/live, port: 9108}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          resources:
            requests: {cpu: 25m, memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/rostra}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gossip
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: rostra-server
      app.kubernetes.io/component: gossip
