"""``examples/go`` and ``examples/java``, built with the commands of the gRPC guide."""

import hashlib
import os
import re
import sys
from dataclasses import replace
from functools import partial
from itertools import product
from pathlib import Path

import pytest

from tests.interop.grpc_programs import scenes
from tests.interop.grpc_programs.programs import EXAMPLES, pointed, running
from tests.interop.sdks import toolchains
from tests.process.harness.defaults import SOON_S
from tests.process.harness.program import Program
from tests.process.pages.page import blocks
from tests.process.tls.pki import Pki
from tests.support.waiting import eventually

from .clusters import secure_cluster

pytestmark = [pytest.mark.process, pytest.mark.interop, pytest.mark.timeout(1200)]

ROOT = EXAMPLES.parent
GUIDE = ROOT / "docs/guides/use/grpc.md"


def built_as_in_the_guide(language):
    """Runs the guide's block without its last line. Returns the directory, and the command of that line without its arguments."""
    (block,) = (block for block in blocks(GUIDE) if block.mark and (block.mark["name"] or "").endswith(f"runs it, with {language}"))
    *build, watch = block.text.splitlines()
    contracts = hashlib.sha256(b"".join(file.read_bytes() for file in sorted(ROOT.glob("proto/rostra/v1/*.proto")))).hexdigest()
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    # With the hash in the command, a change of the contracts invalidates the cached build.
    command = ["env", f"PATH={path}", f"CONTRACTS={contracts}", "sh", "-ec", "\n".join(build)]
    return toolchains.built(EXAMPLES / language.lower(), command), watch.removesuffix(" watch printing").split()


@pytest.fixture(scope="module")
def go():
    toolchains.tool("go")
    toolchains.tool("protoc")
    directory, command = built_as_in_the_guide("Go")
    return Program(["env", "-C", str(directory), *command])


@pytest.fixture(scope="module")
def java():
    toolchains.tool("mvn")
    directory, (_, *arguments) = built_as_in_the_guide("Java")
    return Program(["env", "-C", str(directory), *toolchains.java(*arguments)])


@pytest.fixture(params=["go", "java"])
def example(request):
    return request.getfixturevalue(request.param)


@pytest.fixture(scope="module", params=["agent", "five-processes", "replica"])
def cluster(request, tmp_path_factory):
    with secure_cluster(tmp_path_factory.mktemp("cluster"), request.param) as running_cluster:
        yield running_cluster


def test_an_example_registers_finds_and_resumes_its_watch_with_a_granted_token(cluster, example, request, tmp_path):
    service = f"web-{request.node.callspec.params['example']}"
    program = replace(example, environment=cluster.grant(service))
    with running(program, tmp_path, "watch", service) as watch:
        watch.wait_for_line(f"^{service}:$", SOON_S)
        registered = program.run(tmp_path, "register", service, "8080")
        assert registered.stdout == f"registered {service}-8080\n", registered.stderr
        line = watch.wait_for_line(rf"^{service}: 127\.[\d.]+:8080$", SOON_S)
        assert program.run(tmp_path, "find", service).stdout == f"{line}\n"

        cluster.entry.stop()
        watch.wait_for_line("^trying again: ", SOON_S)
        cluster.entry.start(roles=cluster.roles)
        eventually(partial(register_elsewhere, cluster, service), SOON_S)
        watch.wait_for_line(f"^{line} 127.0.0.33:80$", 2 * SOON_S)


def register_elsewhere(cluster, service):
    body = {"Node": "zeta", "Address": "127.0.0.33", "Service": {"Service": service, "Port": 80}}
    return cluster.server.api.put("/v1/catalog/register", body).is_success


def test_a_wrong_ca_or_token_gives_a_clear_error(cluster, example, request, tmp_path):
    service = f"db-{request.node.callspec.params['example']}"
    program = replace(example, environment=cluster.grant(service))
    for variables, name, message in (
        ({"CONSUL_CACERT": str(Pki(tmp_path / "another").ca_file)}, service, "unknown authority|unable to find valid certification path"),
        ({"CONSUL_HTTP_TOKEN": "5e0c3f6a-8f0e-4c55-b1a4-7d2f0b9c6e13"}, service, "ACL not found"),
        ({}, "other", "lacks permission 'service:write' on \"other\""),
    ):
        done = program.run(tmp_path, "register", name, "5432", env=variables)
        assert done.returncode == 1
        assert re.search(message, done.stderr), done.stderr


def test_the_old_and_the_new_ca_file_work_after_rotations(go, java, tmp_path):
    """With the old file, the library must build a path through two cross-signed certificates."""
    with secure_cluster(tmp_path, "agent") as cluster:
        old = cluster.grant("old")
        for _ in range(2):
            cluster.server.cli("rotate", "authority")
        new = cluster.grant("new")
        assert Path(old["CONSUL_CACERT"]).read_text() != Path(new["CONSUL_CACERT"]).read_text()
        for example, variables in product((go, java), (old, new)):
            done = example.run(tmp_path, "find", "web", env=variables)
            assert done.stdout == "web:\n", done.stderr


def test_an_example_reads_long_lists_and_keys_until_its_token_is_deleted(example, tmp_path):
    scenes.registers_finds_and_watches_until_its_token_is_deleted(example, tmp_path)


def test_the_examples_notice_a_frozen_agent_and_resume(go, java, tmp_path):
    scenes.watches_resume_after_a_frozen_agent(tmp_path, [go, java])


def test_an_example_resumes_after_the_status_that_a_proxy_gives_a_broken_stream(example, tmp_path):
    with scenes.broken_proxy() as address, running(pointed(example, address), tmp_path, "watch", "web") as watch:
        watch.wait_for_line("trying again", SOON_S)
