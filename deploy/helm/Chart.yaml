apiVersion: v2
name: rostra
description: Service discovery and cluster membership, with Consul's API
type: application
version: 0.13.0
appVersion: 0.13.0
kubeVersion: ">=1.30.0-0"
