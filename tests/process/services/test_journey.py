"""Each step of the guide to separate services behaves like an agent, and survives the loss of any service."""

import pytest
import yaml

from ..pages.journey_scene import FIVE, GROWN, STEPS, settings_of
from ..pages.launch import LIMIT_S, ROOT, play


@pytest.mark.process
@pytest.mark.timeout(LIMIT_S + 20)
@pytest.mark.interop("unshare", "nsenter", "ip", "hostname", "curl", "dig")
@pytest.mark.parametrize("step", [pytest.param(each, marks=[pytest.mark.ci] * (each == "containers")) for each in (*STEPS, GROWN)])
def test_the_journey(step, tmp_path):
    (tmp_path / "journey").write_text(step)
    play(tmp_path / "journey", tmp_path)


@pytest.mark.ci
def test_the_compose_file_is_the_third_step():
    text = (ROOT / "deploy/docker/compose-five.yaml").read_text()
    services, settings = yaml.safe_load(text)["services"], settings_of("containers")
    assert len(text.splitlines()) <= 60
    assert len(settings) <= 9
    assert {name: (each["command"], each["environment"], each["volumes"]) for name, each in services.items()} == {
        name: (name, settings, [f"{name}:/var/lib/rostra", "hints:/var/lib/rostra/hints"]) for name in FIVE
    }
    published = {port.removesuffix("/udp") for each in services.values() for port in each.get("ports", ())}
    assert published == {f"127.0.0.1:{port}:{port}" for port in (8500, 8502, 8600)}
