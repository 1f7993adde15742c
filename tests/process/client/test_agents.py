"""The client against agents of rostra and Consul."""

import asyncio

import pytest

from rostra.client import PASSING, WARNING, Check, Client, NotFound, Refused, Service

pytestmark = [pytest.mark.ci, pytest.mark.process]


async def test_a_service_from_its_registration_to_its_end(client: Client) -> None:
    check = Check(ttl=60, status=PASSING, id="alive", deregister_after=3600)
    more = {"EnableTagOverride": True}
    stall = Service("stall", port=80, id="stall-1", address="10.0.0.1", tags=["a"], meta={"zone": "b"}, checks=[check], weight=3, more=more)
    await client.agent.register(stall)
    (found,) = await client.health.instances("stall", tag="a")
    assert (found.id, found.address, found.port, found.tags, found.meta) == ("stall-1", "10.0.0.1", 80, ("a",), {"zone": "b"})
    assert (found.status, found.weight, (await client.agent.services())["stall-1"].weight) == ("passing", 3, 3)
    assert await client.health.choose("stall") == found
    assert (await client.catalog.services())["stall"] == ("a",)
    assert found.node in {node.name for node in await client.catalog.nodes()}

    watch = client.health.watch("stall")
    assert (await anext(watch)).added == (found,)
    await client.agent.report("alive", WARNING, "nearly full")
    (updated,) = (await anext(watch)).updated
    assert (updated.status, updated.checks[-1].output) == ("warning", "nearly full")
    assert [(check.id, check.status) for check in await client.health.checks("stall")] == [("alive", "warning")]
    await client.agent.maintain("stall-1", is_on=True, reason="moving")
    assert (await anext(watch)).removed == (updated,)
    await client.agent.maintain("stall-1", is_on=False)
    assert (await anext(watch)).added == (updated,)

    await client.agent.register(Service("stall", port=81, id="stall-1"))  # without the check
    async for change in watch:
        if change.instances[0].port == 81 and change.instances[0].status == "passing":
            break
    assert "alive" not in await client.agent.checks()
    with pytest.raises(Refused):
        await client.agent.report("alive", PASSING)
    await client.agent.deregister("stall-1")
    await client.agent.deregister("stall-1")
    assert (await anext(watch)).instances == ()


async def test_every_kind_of_check_is_accepted(client: Client) -> None:
    checks = [Check(ttl=0.5), Check(http="http://127.0.0.1:1/", interval=60), Check(tcp="127.0.0.1:1"), Check(grpc="127.0.0.1:1/web")]
    await client.agent.register(Service("checked", checks=checks))
    assert {f"service:checked:{number}" for number in range(1, 5)} <= set(await client.agent.checks())
    assert await client.health.instances("checked") == ()
    await client.agent.deregister("checked")


async def test_a_wrong_registration_is_refused_with_its_reason(client: Client) -> None:
    with pytest.raises(Refused, match=r"(?i)check"):
        await client.agent.register(Service("wrong", checks=[Check()]))
    assert "wrong" not in await client.agent.services()


async def test_keys_are_written_under_conditions(client: Client) -> None:
    name = "conditions/a b/ü?x=1#%2F+&"
    missing = await client.keys.get(name)
    assert missing is None
    assert await client.keys.put(name, b"\0\xff", expected=missing, flags=2**64 - 1)
    assert not await client.keys.put(name, b"2", expected=missing)
    entry = await client.keys.get(name)
    assert entry is not None
    assert (entry.key, entry.value, entry.flags) == (name, b"\0\xff", 2**64 - 1)
    assert await client.keys.put(name, b"", expected=entry)
    assert not await client.keys.delete(name, expected=entry)
    assert [found.value for found in await client.keys.list("conditions/")] == [b""]
    await client.keys.delete_all("conditions/")
    assert await client.keys.list("conditions/") == ()


async def test_a_value_that_is_too_large_is_refused(client: Client) -> None:
    assert await client.keys.put("large", bytes(512 * 1024))
    for size in (512 * 1024 + 1, 50_000_000):
        with pytest.raises(Refused, match="too large") as refused:
            await client.keys.put("large", bytes(size))
        assert refused.value.status == 413
    entry = await client.keys.get("large")
    assert entry is not None
    assert len(entry.value) == 512 * 1024
    await client.keys.delete("large")


async def test_keys_are_watched(client: Client) -> None:
    watch, one = client.keys.watch("config/"), client.keys.watch_one("config/a")
    assert ((await anext(watch)).entries, await anext(one)) == ((), None)
    await client.keys.put("config/a", b"1")
    (added,) = (await anext(watch)).added
    assert (added.value, await anext(one)) == (b"1", added)
    await client.keys.put("config/a", b"2")
    assert [entry.value for entry in (await anext(watch)).updated] == [b"2"]
    await client.keys.delete("config/a")
    assert [entry.key for entry in (await anext(watch)).removed] == ["config/a"]


async def test_many_watches_see_every_last_state(client: Client) -> None:
    """Fifty watches need no task but those of their readers."""
    watches = [client.keys.watch_one(f"many/{number}") for number in range(50)]
    await asyncio.gather(*map(anext, watches))
    following = asyncio.gather(*map(anext, watches))
    await asyncio.gather(*(client.keys.put(f"many/{number}", b"1") for number in range(50)))
    assert [entry.value for entry in await following] == [b"1"] * 50
    await client.keys.delete_all("many/")


async def test_a_session_ends(client: Client) -> None:
    session = await client.sessions.create("mine", ttl=10)
    await client.sessions.renew(session)
    await client.sessions.end(session)
    with pytest.raises(NotFound):
        await client.sessions.renew(session)
