"""A machine with Docker and a clone of the repository, on which the manual's commands run as they are written."""

import contextlib
import shutil

from ...process.pages.page import blocks
from ..stack.isolation import ROOT, in_namespaces
from . import image
from .discovery import ROSTRA
from .docker import DockerMachine, require_docker
from .podman import COMPOSE, ENCLOSE, NETWORK, machines_of

BUILD_S = 900


def with_base_image(test):
    return in_namespaces(test, lambda: (require_docker(), image.base(), image.wheels()), ENCLOSE)


def command_in(page, text):
    [command] = [each.text for each in blocks(ROOT / page) if each.language == "sh" and text in each.text]
    return command


class ReadersMachine(DockerMachine):
    def start_engine(self):
        if self._engine is None:
            self._install()
        super().start_engine()

    def _install(self):
        self.clone = self.directory / "rostra"
        for file in (*image.sources(), *image.DOCKER.iterdir(), *(ROOT / "examples/containers").iterdir()):
            if file.is_file():
                (copy := self.clone / file.relative_to(ROOT)).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(file, copy)
        (plugins := self.directory / ".docker/cli-plugins").mkdir(parents=True)
        (plugins / "docker-compose").symlink_to(COMPOSE)
        self.environment["PATH"] += f":{ROSTRA.parent}"
        self.run("sh", "-ec", "cp -a /etc /run/etc; mount -n --bind /run/etc /etc")  # the guide installs secrets there

    def pull_base_image(self):
        """There is no registry or package index, so the stand-in for the image in ``FROM`` gets the wheels."""
        self.engine("load", "--input", image.base())
        recipe = f"FROM {image.base_name()}\nCOPY . /mnt\nCOPY pip.conf /etc\n"
        self.run("docker", "build", "--tag", image.base_name(), "--file=-", image.wheels(), stdin=recipe.encode(), limit_s=BUILD_S)

    def type(self, commands, directory="."):
        return self.run("bash", "-ec", f"cd rostra/{directory}\n{self.adapt(commands)}", limit_s=BUILD_S)

    def adapt(self, text):
        """Replaces the manual's addresses, and the name of its first server."""
        return text.replace("10.0.0.", f"{NETWORK}.1").replace("server-1", self.name.replace("machine", "server")).replace("sudo ", "")


@contextlib.contextmanager
def readers_machines(count=1):
    """Adds the logs of all containers to a failure."""
    with machines_of(ReadersMachine, count) as machines:
        try:
            yield machines
        except AssertionError as error:
            for machine in machines:
                script = "for name in $(docker ps -a --format {{.Names}}); do echo == $name; docker logs --tail 12 $name; done 2>&1"
                error.add_note(f"{machine.name}\n{machine.type(script)}")
            raise
