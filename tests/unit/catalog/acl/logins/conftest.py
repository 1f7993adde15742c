"""A generous time limit for requests to identity providers. A test of the limit sets its own."""

import pytest

from rostra.catalog.acl.logins import fetch, oidc_requests


@pytest.fixture(autouse=True)
def patient_requests(monkeypatch):
    for module in (fetch, oidc_requests):
        monkeypatch.setattr(module, "TIMEOUT_S", 60.0)
