"""An agent token that was replaced or removed through the API does not return, under the default settings."""

import json
import shutil
from contextlib import ExitStack

import httpx
import pytest

from tests.support.waiting import eventually

from ..cluster.split_nodes import Site
from ..deploy.previous import LAST, commit_of, prepared_version
from ..harness.defaults import SOON_S
from ..harness.deployment import durable_agent, six_processes
from ..harness.http import PLAIN
from .apart import ACL, SECRET, apart

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

OTHER = "7b0f4a52-1c8e-4f0b-8d3a-5e6f7a8b9c0d"


@pytest.fixture
def site(tmp_path):
    with ExitStack() as stack:
        yield Site(tmp_path, stack)


def configure(directory, **tokens):
    """Returns the flag for the file."""
    (file := directory / "tokens.json").write_text(json.dumps({"acl": {"tokens": tokens}}))
    return f"-config-file={file}"


def set_token(node, slot, secret):
    return node.api.put(f"/v1/agent/token/{slot}", {"Token": secret})


def may_write(node):
    """Whether a request without a token may write a key."""

    def status():
        code = httpx.put(f"http://{node.http_address}/v1/kv/key", timeout=SOON_S, **PLAIN).status_code
        assert code in (200, 403)
        return code

    return eventually(status, SOON_S, "the gateway responds") == 200


def dns_code(node):
    def code():
        found = node.dns.code("consul.service.consul")
        assert found in ("NOERROR", "NXDOMAIN")
        return found

    return eventually(code, SOON_S, "DNS responds")


@pytest.mark.parametrize("secret", ["anonymous", ""], ids=["replaced", "removed"])
def test_a_change_outlasts_reloads_and_restarts_until_the_file_changes(site, tmp_path, secret):
    node = site.keep(durable_agent(tmp_path, ACL, configure(tmp_path, default=SECRET, dns=SECRET)))
    node.api.act_for(SECRET)
    node.start()
    node.api.put("/v1/acl/token", {"SecretID": OTHER, "Policies": [{"Name": "global-management"}]}).raise_for_status()
    set_token(node, "default", secret).raise_for_status()
    node.cli("reload")
    assert not may_write(node)
    node.kill()
    node.start()
    assert not may_write(node)

    configure(tmp_path, default=OTHER, dns=SECRET)
    node.cli("reload")
    assert may_write(node)
    node.kill()
    node.start()
    assert may_write(node)


@pytest.mark.parametrize("shares_directory", [True, False], ids=["shared", "apart"])
def test_dns_that_has_missed_a_change_does_not_use_the_old_token_while_gossip_is_down(site, tmp_path, shares_directory):
    flags = ACL, configure(tmp_path, dns=SECRET)
    node = site.keep(six_processes(tmp_path, *flags)) if shares_directory else apart(site, tmp_path, "s", "-server", "-bootstrap", *flags)
    node.api.act_for(SECRET)
    node.start()
    eventually(lambda: list(tmp_path.rglob("dns.identity")), SOON_S)
    node.running["dns"].kill()
    assert "dns" in set_token(node, "dns", "anonymous").text
    node.running["gossip"].kill()

    node.start_one("dns").wait_for_line(r"WARN.*(waiting for gossip|starting without it)", 2 * SOON_S)
    has_started = "starting without it" in node.running["dns"].output
    if not has_started:
        node.start_one("gossip")
    assert dns_code(node) == "NXDOMAIN"
    assert has_started is shares_directory


def test_a_change_outlasts_the_loss_of_one_directory_after_another(site, tmp_path):
    node = apart(site, tmp_path, "s", "-server", "-bootstrap", ACL, configure(tmp_path, default=SECRET, dns=SECRET))
    node.api.act_for(SECRET)
    node.start()
    set_token(node, "default", "").raise_for_status()
    for role in ("gossip", "gateway"):
        node.running[role].kill()
        shutil.rmtree(node.directory / role)
        node.start()
        eventually(lambda: {each["State"] for each in node.api.get("/v1/agent/processes").json()} == {"running"}, SOON_S)
        assert not may_write(node)


@pytest.mark.parametrize("older", ["gossip", "local"])
def test_a_change_passes_through_a_process_of_the_last_release_and_outlasts_its_upgrade(site, tmp_path, older):
    node = apart(site, tmp_path, "s", "-server", "-bootstrap", ACL, configure(tmp_path, default=SECRET, dns=SECRET))
    node.api.act_for(SECRET)
    present, node.program = node.program, prepared_version(commit_of(LAST))
    node.start_one(older)
    node.program = present
    node.start()
    set_token(node, "default", "").raise_for_status()
    assert not may_write(node)
    node.kill()
    shutil.rmtree(node.directory / "gateway")
    node.start()
    eventually(lambda: not may_write(node), SOON_S, "the gateway has the change")


@pytest.mark.parametrize("was_persistent", [True, False])
def test_the_file_of_an_older_release_counts_only_if_it_did_then(site, tmp_path, was_persistent):
    flags = ["-hcl=acl { enable_token_persistence = true }"] * was_persistent
    node = site.keep(durable_agent(tmp_path, ACL, configure(tmp_path, dns=SECRET), *flags))
    node.data.mkdir()
    (node.data / "acl-tokens.json").write_text(json.dumps({"default": SECRET}))
    node.api.act_for(SECRET)
    node.start()
    assert may_write(node) is was_persistent
