"""The routes of ``/v1/operator`` and ``/v1/snapshot``."""

from rostra.gateway.api.base.route import Route
from rostra.gateway.api.base.subject import Context
from rostra.gateway.api.operator.autopilot import AutopilotEndpoints
from rostra.gateway.api.operator.keyring import KeyringEndpoints
from rostra.gateway.api.operator.raft import RaftOperator
from rostra.gateway.api.operator.secrets import SecretsEndpoints
from rostra.gateway.api.operator.snapshot import SnapshotEndpoints


def routes(context: Context) -> list[Route]:
    subjects = (KeyringEndpoints, SecretsEndpoints, RaftOperator, AutopilotEndpoints, SnapshotEndpoints)
    return [route for subject in subjects for route in subject(context).routes()]
