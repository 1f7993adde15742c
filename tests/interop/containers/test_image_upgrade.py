"""The last release's Compose files and volumes work with this version's image, on Podman."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from rostra.version import VERSION
from tests.process.deploy.previous import LAST, NoHistory, commit_of
from tests.support.proxies import with_proxies
from tests.support.waiting import eventually

from ..stack.isolation import ROOT, in_namespaces
from . import image
from .compose import AGENTS, agents, curl, machine_with, up
from .podman import ENCLOSE, LIMIT_S, require_podman

pytestmark = pytest.mark.timeout(1200)


def release():
    """Returns a checkout of the last release. Its own build script has made ``image.tar`` in it."""
    try:
        commit = commit_of(LAST)
    except NoHistory as error:
        pytest.skip(str(error))

    def build(target):
        subprocess.run(["git", "clone", "--quiet", "--no-checkout", ROOT, target], check=True)
        subprocess.run(["git", "checkout", "--quiet", commit], cwd=target, check=True)
        environment = {**with_proxies(), "PYTHONPATH": os.fspath(target / "services")}
        archive = subprocess.check_output([sys.executable, "-m", image.__name__], cwd=target, env=environment, text=True)
        shutil.move(archive.strip(), target / "image.tar")

    return image.cached(f"release-{commit}", build)


def with_both_images(test):
    return in_namespaces(test, lambda: (require_podman(), image.archive(), release()), ENCLOSE)


def runs_this_version(machine):
    return {VERSION in machine.podman("exec", each["Id"], "rostra", "version") for each in agents(machine)}


@pytest.mark.parametrize("name", AGENTS)
@with_both_images
def test_changing_the_image_keeps_the_cluster_and_its_data(name):
    with machine_with(release() / "image.tar") as machine:
        file = shutil.copytree(release() / "deploy/docker", machine.directory / "deploy/docker") / name
        token = up(machine, file)
        assert runs_this_version(machine) == {False}
        assert curl(machine, "/v1/kv/a", "-XPUT", "-dkept", token=token) == "true"
        machine.compose(file, "down")

        machine.podman("load", "--input", image.archive())
        for each in file.parent.glob("*.yaml"):
            each.write_text(re.sub(r"image: rostra:\S+", f"image: {image.NAME}", each.read_text()))
        assert up(machine, file) == token
        assert runs_this_version(machine) == {True}
        eventually(lambda: curl(machine, "/v1/kv/a?raw", token=token) == "kept", LIMIT_S, "the key is there")
        assert curl(machine, "/v1/kv/b", "-XPUT", "-d2", token=token) == "true"
        assert curl(machine, "/v1/kv/a", "-XPUT", "-d1").startswith("Permission denied")


@with_both_images
def test_five_containers_keep_their_volumes_with_the_new_file_and_back():
    old, new = (root / "deploy/docker/compose-five.yaml" for root in (release(), ROOT))
    with machine_with(release() / "image.tar") as machine:
        machine.podman("load", "--input", image.archive())
        for key, file in enumerate((old, new, old)):
            machine.compose(file, "up", "--detach")
            eventually(lambda key=key: curl(machine, f"/v1/kv/{key}", "-XPUT") == "true", LIMIT_S, "a write succeeds")
            assert runs_this_version(machine) == {file == new}
            keys = curl(machine, "/v1/kv/?keys")
            machine.compose(file, "down")
        assert keys == '["0","1","2"]'
