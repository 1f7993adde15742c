# Pauses a rolling update of rostra's servers while one of them is not ready or is stopping. Kubernetes would otherwise stop a second
# server, and two of three are needed for a quorum. Disruption budgets do not apply to updates.
#
# Apply it once for the whole Kubernetes cluster: kubectl apply -f deploy/helm/update-policy.yaml
# It covers the chart and examples/kubernetes, in all namespaces. It is not a template, because it needs cluster-wide permissions.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: rostra-server-updates
spec:
  failurePolicy: Ignore
  # The rules run once for each server pod in the namespace, as `params`. The StatefulSet would not do: it counts a stopping pod as ready,
  # and once this policy was deleted, the API server never updates its cache of StatefulSets again (kubernetes/kubernetes#130887).
  paramKind: {apiVersion: v1, kind: Pod}
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE]}
    objectSelector:
      matchExpressions:
        - {key: app.kubernetes.io/name, operator: In, values: [rostra, rostra-server]}
        - {key: statefulset.kubernetes.io/pod-name, operator: Exists}
  matchConditions:
    # Operators can still delete any pod.
    - name: deleted-by-the-statefulset-controller
      expression: request.userInfo.username == 'system:serviceaccount:kube-system:statefulset-controller'
    - name: another-pod-of-this-statefulset
      expression: >-
        params.metadata.uid != oldObject.metadata.uid &&
        params.metadata.?ownerReferences.orValue([]).exists(owner, oldObject.metadata.ownerReferences.exists(own, own.uid == owner.uid))
    # An update may replace a pod that is not ready, because the update may be its repair.
    - name: pod-is-ready
      expression: oldObject.status.?conditions.orValue([]).exists(condition, condition.type == 'Ready' && condition.status == 'True')
  variables:
    - name: characters
      expression: oldObject.metadata.uid.split('')
    # Always true, after about 47,000 steps. CEL has no other way to wait. The second binding says why it must.
    - name: hasWaited
      expression: variables.characters.all(a, variables.characters.all(b, variables.characters.all(c, c != '')))
  validations:
    - expression: >-
        !has(params.metadata.deletionTimestamp) &&
        params.status.?conditions.orValue([]).exists(condition, condition.type == 'Ready' && condition.status == 'True') &&
        variables.hasWaited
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
    selector:
      matchExpressions:
        - {key: app.kubernetes.io/name, operator: In, values: [rostra, rostra-server]}
        - {key: statefulset.kubernetes.io/pod-name, operator: Exists}
    parameterNotFoundAction: Allow
---
# The controller creates a missing pod, and deletes the next one a few milliseconds later. The new pod may not be in the API server's
# cache by then, and a policy cannot tell that a pod is missing. So the rules wait, and this binding runs them again with the newer cache.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: rostra-server-updates-again
spec:
  policyName: rostra-server-updates
  validationActions: [Deny]
  paramRef:
    selector:
      matchExpressions:
        - {key: app.kubernetes.io/name, operator: In, values: [rostra, rostra-server]}
        - {key: statefulset.kubernetes.io/pod-name, operator: Exists}
    parameterNotFoundAction: Allow
