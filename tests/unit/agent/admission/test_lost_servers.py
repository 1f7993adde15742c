"""A running client that has lost all its servers searches for the restored ones."""

import asyncio

import pytest
from msgspec.structs import replace

from rostra.agent.admission.exchange import send_request
from rostra.common.model.admission import CLUSTER_RECREATED
from rostra.errors import PermissionDenied, Unavailable
from tests.support.waiting import until

from .site import new_file, site_in

pytestmark = pytest.mark.ci


@pytest.fixture
async def client(tmp_path):
    async with site_in(tmp_path, new_file()) as site:
        client = await site.client("web")
        await client.reporter.report()
        yield client


async def fail(client, error):
    async def failing(*_):
        raise error

    client.ask = failing
    await client.reporter.report()
    client.ask = send_request


async def test_it_joins_the_servers_that_respond_although_the_gossip_key_is_the_same(client):
    joined = []

    async def join(addresses):
        joined.append(addresses)

    client.join = join
    await client.reporter.report()
    assert not joined
    await fail(client, Unavailable("down"))
    await client.reporter.report()
    assert len(joined) == 1


async def test_the_silent_addresses_of_lost_machines_delay_no_other(client):
    directory = client.keys.directory
    directory.write_credentials(replace(directory.read_credentials(), issuers=("127.0.0.2:1", "127.0.0.3:1")))
    await fail(client, Unavailable("down"))

    async def silent_at_former_addresses(address, *arguments):
        if address.endswith(":1"):
            await asyncio.Event().wait()
        return await send_request(address, *arguments)

    client.ask = silent_at_former_addresses
    report = asyncio.create_task(client.reporter.report())
    await until(report.done)
    report.result()


@pytest.mark.parametrize(
    ("error", "is_quick"), [(Unavailable("down"), True), (PermissionDenied(CLUSTER_RECREATED), True), (PermissionDenied("removed"), False)]
)
async def test_it_keeps_its_pauses_short_unless_it_was_removed(client, error, is_quick):
    for _ in range(6):
        await fail(client, error)
    soon = asyncio.get_running_loop().time() + 4
    assert client.reporter._schedule.is_due(soon, needs_report=True, sees_newer_epoch=False) == is_quick
