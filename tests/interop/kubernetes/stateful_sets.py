"""The real StatefulSet controller, and the chart's servers under it. No pod runs: ``Servers`` does what a kubelet would."""

import subprocess
import uuid
from collections.abc import Callable, Generator
from contextlib import contextmanager
from typing import Any

from tests.support.waiting import eventually

from .api_server import ADMIN, PROGRAMS, ApiServer
from .chart import rendered

WAIT_S = 60.0
CONTROLLER = "system:serviceaccount:kube-system:statefulset-controller"
MERGE = {"Content-Type": "application/merge-patch+json"}


@contextmanager
def controller(server: ApiServer) -> Generator[None]:
    """Runs the controller under its own service account, as kubeadm does."""
    command = [
        str(PROGRAMS / "kube-controller-manager"),
        f"--kubeconfig={server.kubeconfig({'token': ADMIN})}",
        "--controllers=statefulset",
        "--use-service-account-credentials",
        "--leader-elect=false",
        "--secure-port=0",
    ]
    with (server.directory / "controller.log").open("wb") as log, subprocess.Popen(command, env={}, stdout=log, stderr=log) as process:
        try:
            yield
        finally:
            process.kill()


class Servers:
    """The chart's StatefulSet, in a new namespace. Its pods are named by their index.

    Pods change only within ``run_until``. New ones then become ready, and deleted ones exit.
    """

    def __init__(self, server: ApiServer, replicas: int = 3) -> None:
        namespace = f"servers-{uuid.uuid4()}"
        self.down: set[int] = set()
        """These pods are not ready."""
        self.pending: set[int] = set()
        """A new pod with one of these indexes is not scheduled."""
        self.slow_to_stop: set[int] = set()
        """These pods do not exit when they are deleted, and stay ready."""
        self._server = server
        self._core = f"/api/v1/namespaces/{namespace}"
        self._sets = f"/apis/apps/v1/namespaces/{namespace}/statefulsets"
        server.create("/api/v1/namespaces", namespace)
        spec = rendered()["StatefulSet/rostra-server"]["spec"] | {"replicas": replicas, "minReadySeconds": 0}
        server.create(self._sets, "rostra-server", spec=spec)
        self.settle()

    def restart(self) -> None:
        """Starts a rolling update, as ``kubectl rollout restart`` does."""
        self._change({"template": {"metadata": {"annotations": {"restart": str(uuid.uuid4())}}}})

    def scale(self, replicas: int) -> None:
        self._change({"replicas": replicas})

    def fail(self, index: int) -> None:
        self.down.add(index)
        self.run_until(lambda: self._stateful_set()["status"].get("readyReplicas") == len(self._pods()) - len(self.down), "a pod is down")

    def delete(self, index: int) -> None:
        """Deletes a pod as an operator, or as a node drain does."""
        self._server.api.delete(f"{self._core}/pods/rostra-server-{index}").raise_for_status()

    def may_stop(self, index: int) -> bool:
        """Whether the controller would be allowed to delete this pod now."""
        path = f"{self._core}/pods/rostra-server-{index}"
        return self._server.api.delete(path, params={"dryRun": "All"}, headers={"Impersonate-User": CONTROLLER}).is_success

    def running(self) -> dict[int, str]:
        """Returns the UIDs of the pods that are not stopping."""
        return {index: pod["metadata"]["uid"] for index, pod in self._pods().items() if "deletionTimestamp" not in pod["metadata"]}

    def events(self, text: str) -> int:
        """Returns how often the controller has reported this text."""
        return sum(event["count"] for event in self._server.api.get(f"{self._core}/events").json()["items"] if text in event["message"])

    def settle(self) -> None:
        """Runs until the update or the scaling is complete."""

        def is_complete() -> bool:
            found, pods = self._stateful_set(), self._pods()
            status, replicas = found["status"], found["spec"]["replicas"]
            is_observed = status.get("observedGeneration") == found["metadata"]["generation"]
            revisions = [pod["metadata"]["labels"]["controller-revision-hash"] for pod in pods.values()]
            return is_observed and revisions == [status["updateRevision"]] * replicas and status.get("readyReplicas", 0) == replicas

        self.run_until(is_complete, "the StatefulSet is up to date and ready")

    def run_until(self, condition: Callable[[], bool], what: str) -> None:
        def step() -> bool:
            for index, pod in self._pods().items():
                self._act_as_kubelet(index, pod)
            return condition()

        eventually(step, WAIT_S, what)

    def _act_as_kubelet(self, index: int, pod: Any) -> None:
        api, name = self._server.api, pod["metadata"]["name"]
        path, ready = f"{self._core}/pods/{name}", {"type": "Ready", "status": str(index not in self.down)}
        if "deletionTimestamp" in pod["metadata"]:
            if pod["status"]["phase"] == "Succeeded":
                api.delete(path, params={"gracePeriodSeconds": 0}).raise_for_status()
            elif index not in self.slow_to_stop:
                self._set_status(path, "Succeeded", ready | {"status": "False"})
        elif "nodeName" not in pod["spec"]:
            if index not in self.pending:
                self._server.create(f"{path}/binding", name, target={"kind": "Node", "name": f"node-{index}"})
        elif not any(each.items() >= ready.items() for each in pod["status"].get("conditions", ())):
            self._set_status(path, "Running", ready)

    def _set_status(self, path: str, phase: str, ready: dict[str, str]) -> None:
        self._server.api.patch(f"{path}/status", json={"status": {"phase": phase, "conditions": [ready]}}, headers=MERGE).raise_for_status()

    def _pods(self) -> dict[int, Any]:
        pods = self._server.api.get(f"{self._core}/pods").json()["items"]
        return {int(pod["metadata"]["name"].rpartition("-")[2]): pod for pod in pods}

    def _stateful_set(self) -> Any:
        return self._server.api.get(f"{self._sets}/rostra-server").json()

    def _change(self, spec: Any) -> None:
        self._server.api.patch(f"{self._sets}/rostra-server", json={"spec": spec}, headers=MERGE).raise_for_status()
