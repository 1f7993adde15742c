# A patch for the three StatefulSets. It keeps the pods of one server on one Kubernetes node and away from the other servers, so that
# the loss of a node affects only one server. These are preferences, so the example also runs on a single node.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: all
spec:
  template:
    spec:
      affinity:
        podAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: rostra-server
                matchLabelKeys: [apps.kubernetes.io/pod-index]
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: rostra-server
                mismatchLabelKeys: [apps.kubernetes.io/pod-index]
