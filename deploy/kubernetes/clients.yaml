# A client agent on every machine. It uses the machine's network: programs reach it at their machine's address (status.hostIP), and it
# keeps its node's identity in a folder of the machine. A pod that is told to end leaves the cluster, and comes back as the same node.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: rostra-client
  labels: &labels
    app.kubernetes.io/name: rostra
    app.kubernetes.io/component: client
spec:
  selector:
    matchLabels: *labels
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 1
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        # For the gossip key, which belongs to root.
        fsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      tolerations:
        - {operator: Exists, effect: NoSchedule}
      initContainers:
        # A folder of the machine belongs to root when it is made.
        - name: folder
          image: rostra:0.4.0
          command: [sh, -c, "chown 10001:10001 /var/lib/rostra && chmod 0700 /var/lib/rostra"]
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits: {memory: 64Mi}
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              add: [CHOWN, FOWNER]
          volumeMounts:
            - {name: data, mountPath: /var/lib/rostra}
      containers:
        - name: agent
          image: rostra:0.4.0
          args:
            - agent
            - -node=$(NODE_NAME)
            - -bind=$(HOST_IP)
            - -client=$(HOST_IP)
            - -data-dir=/var/lib/rostra
            - -metrics-addr=$(HOST_IP):9107
            - -config-dir=/run/secrets/rostra
            - -retry-join=rostra-server-0.rostra-server.$(NAMESPACE).svc
            - -retry-join=rostra-server-1.rostra-server.$(NAMESPACE).svc
            - -retry-join=rostra-server-2.rostra-server.$(NAMESPACE).svc
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: HOST_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.hostIP
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
          ports:
            - {name: serf-lan, containerPort: 8301, hostPort: 8301}
            - {name: serf-lan-udp, containerPort: 8301, hostPort: 8301, protocol: UDP}
            - {name: http, containerPort: 8500, hostPort: 8500}
            - {name: grpc, containerPort: 8502, hostPort: 8502}
            - {name: dns-tcp, containerPort: 8600, hostPort: 8600}
            - {name: dns-udp, containerPort: 8600, hostPort: 8600, protocol: UDP}
            - {name: metrics, containerPort: 9107, hostPort: 9107}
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
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 512Mi}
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
        - name: data
          hostPath:
            path: /var/lib/rostra
            type: DirectoryOrCreate
        - name: tmp
          emptyDir: {}
