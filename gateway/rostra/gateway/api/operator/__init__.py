"""The cluster as a whole, for operators.

``status``       ``/v1/status``
``raft``         ``/v1/operator/raft``
``autopilot``    ``/v1/operator/autopilot``
``keyring``      ``/v1/operator/keyring``
``secrets``      ``/v1/operator/secrets``
``snapshot``     ``/v1/snapshot``
``coordinates``  ``/v1/coordinate``; ``node_coordinates`` collects the coordinates, and notes when they change
"""

from rostra.gateway.api.base.route import Route
from rostra.gateway.api.base.subject import Context
from rostra.gateway.api.operator.autopilot import AutopilotEndpoints
from rostra.gateway.api.operator.coordinates import CoordinateEndpoints
from rostra.gateway.api.operator.keyring import KeyringEndpoints
from rostra.gateway.api.operator.node_coordinates import NodeCoordinates
from rostra.gateway.api.operator.raft import RaftOperator
from rostra.gateway.api.operator.secrets import SecretsEndpoints
from rostra.gateway.api.operator.snapshot import SnapshotEndpoints
from rostra.gateway.api.operator.status import StatusReads


def routes(context: Context, nodes: NodeCoordinates) -> list[Route]:
    subjects = (KeyringEndpoints, SecretsEndpoints, RaftOperator, AutopilotEndpoints, SnapshotEndpoints, StatusReads)
    return [*CoordinateEndpoints(context, nodes).routes(), *(route for subject in subjects for route in subject(context).routes())]
