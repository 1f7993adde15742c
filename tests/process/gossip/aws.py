"""A local stand-in for AWS."""

import os
from collections.abc import Iterator
from typing import Any

import pytest

from tests.process.harness.deployment import HOST
from tests.support.ports import free_port

KEY_ID, SECRET = "AKIAEXAMPLEEXAMPLE00", "s3cret/of+the=key"
NO_METADATA = {"AWS_EC2_METADATA_DISABLED": "true"}
REGION = "eu-west-1"


@pytest.fixture(scope="module")
def endpoint(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The URL of moto. While it runs, nothing of this machine's own AWS settings is in effect."""
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
            patch.delenv(name)
        for name, value in {**NO_METADATA, "HOME": str(tmp_path_factory.mktemp("home")), "MOTO_EC2_LOAD_DEFAULT_AMIS": "false"}.items():
            patch.setenv(name, value)
        port = free_port(HOST)
        server = pytest.importorskip("moto.server").ThreadedMotoServer(HOST, port, verbose=False)
        server.start()
        yield f"http://{HOST}:{port}"
        server.stop()


def client_of(endpoint: str, service: str) -> Any:
    from botocore.session import Session

    return Session().create_client(service, REGION, endpoint_url=endpoint, aws_access_key_id=KEY_ID, aws_secret_access_key=SECRET)
