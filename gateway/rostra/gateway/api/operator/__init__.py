"""The cluster as a whole, for operators.

``status``       ``/v1/status``
``raft``         ``/v1/operator/raft``
``autopilot``    ``/v1/operator/autopilot``
``keyring``      ``/v1/operator/keyring``
``secrets``      ``/v1/operator/secrets``
``links``        ``/v1/links``
``snapshot``     ``/v1/snapshot``
``coordinates``  ``/v1/coordinate``; ``node_coordinates`` collects the coordinates, and records when they change
"""
