# Pauses a rolling update of rostra's servers while one of them is not ready. Kubernetes would otherwise stop a second server, and two of
# three are needed for a quorum. Disruption budgets do not apply to updates.
#
# Apply it once for the whole Kubernetes cluster: kubectl apply -f deploy/helm/update-policy.yaml
# It covers the chart and examples/kubernetes, in all namespaces. It is not a template, because it needs cluster-wide permissions.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: rostra-server-updates
spec:
  failurePolicy: Ignore
  paramKind: {apiVersion: apps/v1, kind: StatefulSet}
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE]}
    objectSelector:
      matchExpressions:
        - {key: app.kubernetes.io/name, operator: In, values: [rostra, rostra-server]}
  matchConditions:
    # Operators can still delete any pod.
    - name: deleted-by-the-statefulset-controller
      expression: request.userInfo.username == 'system:serviceaccount:kube-system:statefulset-controller'
    - name: pod-belongs-to-this-statefulset
      expression: oldObject.metadata.ownerReferences.exists(owner, owner.uid == params.metadata.uid)
    # An update may replace a pod that is not ready, because the update may be its repair.
    - name: pod-is-ready
      expression: oldObject.status.conditions.exists(condition, condition.type == 'Ready' && condition.status == 'True')
  validations:
    - expression: params.status.?readyReplicas.orValue(0) >= params.spec.replicas
      message: the update continues when all rostra servers are ready
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: rostra-server-updates
spec:
  policyName: rostra-server-updates
  validationActions: [Deny]
  paramRef:
    selector: {} # each StatefulSet in the namespace of the pod
    parameterNotFoundAction: Allow
