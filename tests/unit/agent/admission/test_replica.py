"""What a replica gets at the admission port, and where it searches for one."""

from functools import partial

import pytest

from rostra.agent.admission.environment import Environment
from rostra.agent.admission.exchange import Renew, send_request
from rostra.agent.admission.keys import NodeKeys
from rostra.agent.admission.servers import admission_addresses
from rostra.agent.admission.signatures import signed
from rostra.agent.admission.startup import ensure_admitted
from rostra.agent.tls.material import utc_now
from rostra.common.net.client_tls import client_context
from rostra.config import load
from rostra.errors import ConfigError

from .site import NAMES, new_file, site_in


def replica(directory, invitation):
    return load(["-servers=127.0.0.2:9300", f"-data-dir={directory}", invitation], {}, role="dns")


@pytest.mark.ci
async def test_neither_the_admission_nor_a_report_gives_a_gossip_key(tmp_path):
    responses = []

    async def asking(*arguments):
        responses.append(await send_request(*arguments))
        return responses[-1]

    async with site_in(tmp_path, new_file()) as site:
        loaded = replica(tmp_path, await site.invitation())
        await ensure_admitted(loaded, None, Environment(utc_now, asking))
        keys = NodeKeys(loaded.settings)
        credentials = keys.directory.read_credentials()
        report = partial(
            signed, Renew(credentials.node, keys.public_key().decode(), credentials.token, epoch=1), keys.directory.key.read_bytes()
        )
        for _ in range(2):
            await asking(f"127.0.0.1:{site.port}", client_context(is_verified=False), NAMES.server, report)
    assert [(each.gossip_keys, each.cluster_secrets) for each in responses if each.certificate] == [((), None)] * 3


async def test_the_hosts_of_servers_come_before_those_of_the_invitation(tmp_path):
    settings = replica(tmp_path, f"-invite={new_file().invite(for_servers=False).text}").settings
    assert await admission_addresses(settings) == ["127.0.0.2:8303"]
    assert await admission_addresses(settings, ["127.0.0.3:9303"]) == ["127.0.0.2:9303", "127.0.0.3:9303"]


def test_an_invitation_for_servers_is_refused_at_the_start(tmp_path):
    with pytest.raises(ConfigError, match="rostra invite -edge"):
        replica(tmp_path, f"-invite={new_file().invite(for_servers=True).text}")
