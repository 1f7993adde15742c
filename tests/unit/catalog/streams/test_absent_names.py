"""A DNS process that preloads denies new unknown names without a request, but only if its lists have every acknowledged write."""

import asyncio
from contextlib import asynccontextmanager

from rostra.common.model.catalog import Node, Registration, Service
from rostra.common.model.topics import Topic, TopicKind
from rostra.dns.absent_names import AbsentNames
from rostra.dns.first_lookups import FirstLookups
from rostra.views.preloader import INTERVAL_S, Preloader
from tests.support.virtual_time import in_virtual_time

from .dns_agent import SECRET, hide
from .dns_client import dns_client


def instance(node, service):
    return Registration(Node(node, "10.1.0.1"), service=Service("id", service))


@asynccontextmanager
async def preloading():
    async with dns_client() as client:
        hub = client.hub
        hub.stream.read_hint = lambda: client.role.driver.state.applied_index

        def permissions():
            return hub.callers.cached_permissions(SECRET)

        client.responder.first_lookups = FirstLookups(hub)
        client.responder._absent_names = AbsentNames(hub, permissions, lambda: 1)
        task = client.agent.tasks.create_task(Preloader(hub, permissions, lambda: True).run())
        await asyncio.sleep(2 * INTERVAL_S)
        await settle(client)
        client.requests()
        yield client
        task.cancel()


async def settle(client):
    """Lets a lookup request the barrier for the next ones."""
    await client.ask(f"{client.role.driver.state.applied_index}.node.consul", "A")
    await asyncio.sleep(1)


async def resolve(client, name):
    return [await client.ask(f"{name}.{kind}.consul", "A") for kind in ("node", "service")]


@in_virtual_time
async def test_a_new_name_needs_no_request_and_a_repeated_one_is_still_denied_in_an_outage():
    async with preloading() as client:
        assert (await resolve(client, "unknown"), client.requests()) == (["NXDOMAIN"] * 2, [])
        for _ in range(4):
            assert await resolve(client, "unknown") == ["NXDOMAIN"] * 2
        await client.cut()
        assert (await resolve(client, "unknown"), await resolve(client, "new")) == (["NXDOMAIN"] * 2, ["SERVFAIL"] * 2)


@in_virtual_time
async def test_a_name_exists_directly_after_its_registration_in_any_spelling():
    async with preloading() as client:
        assert await resolve(client, "denied") == ["NXDOMAIN"] * 2
        await client.write(instance("Denied", "Denied"), instance("Early", "Early"), instance("x.parent", "other"))
        await settle(client)
        assert [await resolve(client, name) for name in ("denied", "early")] == [["10.1.0.1"] * 2] * 2
        assert await client.node("parent") == "NOERROR"
        empty_view = client.responder._absent_names.empty_view  # decides for a service that is not preloaded yet
        assert [empty_view(Topic(TopicKind.SERVICE, name)) is None for name in ("early", "none")] == [True, False]
        stream = client.hub.stream._stream
        receive = stream.receive

        async def receive_late():
            event = await receive()
            await asyncio.sleep(0.05)
            return event

        stream.receive = receive_late
        await client.write(instance("other", "other"))
        for name in ("late.node", "later.service"):
            await settle(client)
            await client.role.writes.write(instance(*[name.partition(".")[0]] * 2))
            assert await client.ask(f"{name}.consul", "A") == "10.1.0.1"


@in_virtual_time
async def test_absence_is_that_of_the_current_permissions():
    async with preloading() as client:
        await client.write(hide("secret"))
        await client.write(instance("secret", "secret"), instance("other", "shown"))
        await asyncio.sleep(2 * INTERVAL_S)
        await settle(client)
        assert await client.ask("secret.node.consul", "AAAA") == await client.ask("secret.service.consul", "AAAA") == "NXDOMAIN"
        await client.write(hide("nothing"))
        await client.write(instance("new", "new"))
        await asyncio.sleep(2 * INTERVAL_S)
        await settle(client)
        assert await resolve(client, "secret") == ["10.1.0.1"] * 2
        assert await resolve(client, "new") == ["10.1.0.1"] * 2
