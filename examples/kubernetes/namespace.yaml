apiVersion: v1
kind: Namespace
metadata:
  name: rostra-example
  labels:
    pod-security.kubernetes.io/enforce: restricted
