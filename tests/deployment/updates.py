"""Updates of a StatefulSet while the pod of server 0 is down, with and without ``deploy/helm/update-policy.yaml``."""

from contextlib import contextmanager

from tests.support.waiting import eventually

from .scenes import START_S, UPDATE_POLICY

DENIED = "the update continues when all rostra servers are ready"


class StatefulSet:
    """A StatefulSet of three servers."""

    def __init__(self, operator, namespace, name):
        self._operator, self._namespace, self._name = operator, namespace, name

    def check_that_the_policy_pauses(self, update):
        """Calls ``update`` while server 0 is down. The others must keep running, and be replaced after it has returned."""
        with self._server_0_down():
            running = self._uid(1), self._uid(2)
            denials = self._denials()
            update()
            eventually(lambda: self._denials() > denials, START_S, "the policy denies the deletion of a pod")
            assert (self._uid(1), self._uid(2)) == running
        self._wait_for_rollout()
        assert {self._uid(1), self._uid(2)}.isdisjoint(running)

    def check_that_kubernetes_alone_stops_a_second_server(self):
        """If this fails with a newer Kubernetes, the policy is no longer needed there."""
        self._operator.shell(f"kubectl delete -f {UPDATE_POLICY}")
        with self._server_0_down():
            running = self._uid(2)
            self._kubectl(f"rollout restart statefulset/{self._name}")
            eventually(lambda: self._uid(2) != running, START_S, "the pod of server 2 is replaced")
        self._wait_for_rollout()

    @contextmanager
    def _server_0_down(self):
        """Its volume is local, so its new pod waits for the cordoned node."""
        node = self._pod(0)["spec"]["nodeName"]
        self._kubectl(f"cordon {node}")
        self._kubectl(f"delete pod {self._name}-0")
        self._kubectl(f"wait --for=jsonpath={{.status.readyReplicas}}=2 --timeout={START_S}s statefulset/{self._name}")
        yield
        assert self._pod(0)["status"]["phase"] == "Pending"
        self._kubectl(f"uncordon {node}")

    def _denials(self):
        events = self._operator.cluster.get("-n", self._namespace, "events", f"--field-selector=involvedObject.name={self._name}")
        return sum(event["count"] for event in events["items"] if DENIED in event["message"])

    def _uid(self, index):
        metadata = self._pod(index)["metadata"]
        return "terminating" if "deletionTimestamp" in metadata else metadata["uid"]

    def _pod(self, index):
        return self._operator.cluster.get("-n", self._namespace, "pod", f"{self._name}-{index}")

    def _wait_for_rollout(self):
        self._kubectl(f"rollout status --timeout={3 * START_S}s statefulset/{self._name}")

    def _kubectl(self, arguments):
        self._operator.shell(f"kubectl -n {self._namespace} {arguments}")
