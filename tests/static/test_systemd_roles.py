"""The roles that start at boot, after the real ``systemctl enable`` in an empty root directory."""

import re
import shutil
import subprocess

import pytest

from rostra.config.values import ALL_ROLES

from .deploy_files import DEPLOY

pytestmark = [pytest.mark.ci, pytest.mark.skipif(shutil.which("systemctl") is None, reason="needs systemd")]


@pytest.mark.parametrize("directory", ["lib/systemd/system", "etc/systemd/system"], ids=["package", "copied"])
@pytest.mark.parametrize(
    ("enabled", "roles"),
    [
        ("rostra@dns", ["dns"]),
        ("rostra@consensus rostra@catalog", ["consensus", "catalog"]),
        ("rostra-roles.target", ALL_ROLES),
        ("rostra-roles.target rostra@dns", ALL_ROLES),
    ],
)
def test_a_host_boots_with_the_enabled_roles(directory, enabled, roles, tmp_path):
    units = shutil.copytree(DEPLOY / "systemd", tmp_path / directory)
    subprocess.run(["systemctl", f"--root={tmp_path}", "enable", *enabled.split()], check=True, capture_output=True, timeout=60)

    def services_of(unit):
        if unit.endswith(".service"):
            return {unit}
        wanted = [link.name for link in tmp_path.glob(f"etc/systemd/system/{unit}.wants/*")]
        if (units / unit).exists():
            wanted += re.search(r"^Wants=(.*)", (units / unit).read_text(), re.MULTILINE)[1].split()
        return set().union(*map(services_of, wanted))

    assert services_of("multi-user.target") == {f"rostra@{role}.service" for role in roles}
