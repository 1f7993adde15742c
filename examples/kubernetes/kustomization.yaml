# Three servers and two replicas each of DNS and the gateway, without TLS or ACLs: kubectl apply -k examples/kubernetes
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: rostra-example
resources:
  - namespace.yaml
  - servers.yaml
  - gossip.yaml
  - consensus.yaml
  - catalog.yaml
  - dns.yaml
  - gateway.yaml
patches:
  - path: placement.yaml
    target: {kind: StatefulSet}
images:
  - name: rostra
    newName: rostra # for a registry: registry.example.org/rostra
