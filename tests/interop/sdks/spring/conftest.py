"""Each test runs for each release and layout. A JVM serves the whole session, and a cluster serves one file."""

import pytest

from tests.interop.sdks.layouts import CHECK_RUNNER, LAYOUTS
from tests.interop.sdks.spring.clients import RELEASES, Jvm
from tests.interop.sdks.spring.scene import Scene


@pytest.fixture(scope="session")
def jvm_of(tmp_path_factory):
    """Returns the JVM of a client, and starts it if necessary."""
    jvms = {}

    def jvm_of(client):
        if client not in jvms or not jvms[client].process.is_running:
            jvms[client] = Jvm(client, tmp_path_factory.mktemp("jvm"))
        return jvms[client]

    yield jvm_of
    for jvm in jvms.values():
        jvm.process.kill()


@pytest.fixture(params=RELEASES, ids=str)
def client(request):
    return request.param


@pytest.fixture(scope="module", params=LAYOUTS)
def layout(request):
    return request.param


@pytest.fixture(scope="module")
def cluster(layout, tmp_path_factory):
    flags = [CHECK_RUNNER] if layout == "replica" else []
    with LAYOUTS[layout](tmp_path_factory.mktemp(layout), *flags) as running:
        yield running


@pytest.fixture
def scene(client, jvm_of, layout, cluster):
    return Scene(client, jvm_of(client), layout, cluster)
