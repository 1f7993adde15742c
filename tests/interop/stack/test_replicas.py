"""Programs work through two gateway replicas behind HAProxy, also after one has stopped and the other was killed.

Each user is a generator. It starts its program, and then checks at each step that the program has seen the newest change.
"""

import signal
from contextlib import ExitStack, closing

import pytest
from playwright.sync_api import expect

from rostra.client import LockTaken, Service
from rostra.client.sync import Client, registered
from tests.browser.chromium import chromium, find_browser
from tests.browser.pages import PAGES
from tests.browser.visitor import Visitor
from tests.support.pressure import stretched
from tests.support.sizes import sized
from tests.support.waiting import eventually

from .balanced import balanced
from .isolation import isolated
from .programs import AGENT, LIMIT_S, Prometheus, Traefik, recipe
from .traefik import PATH, put_keys

pytestmark = [pytest.mark.process, pytest.mark.timeout(300), pytest.mark.skipif(not find_browser(), reason="needs chromium")]

STEPS = ("first", "second", "third")
"""Each step writes its name into the key ``step``, and moves the service ``web`` to a new address."""
ADDRESSES = {step: f"127.0.35.{number}" for number, step in enumerate(STEPS, 1)}


def change(cluster, client, step):
    api = cluster.server.api
    api.register("app-3", ADDRESSES[step], Service={"Service": "web", "ID": "web-3", "Port": 80, "Tags": ["metrics"]})
    tags = ["traefik.enable=true", f"traefik.http.services.{step}.loadbalancer.passhostheader=false"]
    api.register("app-1", cluster.server.host, Service={"Service": step, "Port": 8500, "Tags": tags})
    client.keys.put("step", step)


def prometheus(cluster):
    with Prometheus() as program:
        settings = recipe("prometheus", token=cluster.token_for("prometheus")).settings
        program.start(settings.replace("{server:", "{refresh_interval: 1s, server:"))
        for step in STEPS:
            yield eventually(lambda step=step: list(program.targets()) == [f"{ADDRESSES[step]}:80"], LIMIT_S, f"the {step} target")


def traefik(cluster):
    put_keys(cluster.server.api, {"services/k/loadbalancer/servers/0/url": f"http://{AGENT}"})
    with Traefik(cluster.token_for("traefik")) as program:
        program.start()
        for step in STEPS:
            put_keys(cluster.server.api, {"routers/k/service": "k", "routers/k/rule": f"Host(`key-{step}`)"})
            for host in (step, f"key-{step}"):
                eventually(lambda host=host: program.ask(host, PATH).is_success, LIMIT_S, f"Traefik has a route for {host}")
            yield


def commands(cluster, client):
    token = f"-token={cluster.site.token}"
    holder = cluster.start("holder", "lock", token, "nightly", "echo held; sleep 3600")
    holder.wait_for_line("held", LIMIT_S)
    waiter = cluster.start("waiter", "lock", token, "nightly", "echo taken over")
    session = client.keys.get("nightly/.lock").session
    for step in STEPS:
        assert [line.split()[0:3:2] for line in cluster.cli("members").splitlines()[1:]] == [["server-1", "alive"]]
        assert cluster.cli("lock", "short", f"echo {step}") == f"{step}\n"
        assert (client.keys.get("nightly/.lock").session, waiter.lines) == (session, [])
        yield
    holder.send(signal.SIGTERM)
    assert (holder.wait(LIMIT_S), waiter.wait(LIMIT_S), waiter.lines) == (0, 0, ["taken over"])


def python_client(cluster, client):
    keys, instances = client.keys.watch_one("step"), client.health.watch("web")
    camera = registered(Service("camera", port=1), ["127.0.0.1:8502"], token=cluster.site.token, grace=LIMIT_S, timeout=stretched(LIMIT_S))
    with client.lock("report", ttl=LIMIT_S) as lock, camera:
        for port, step in enumerate(STEPS, 554):
            assert client.keys.get("step").value == next(keys).value == step.encode()
            news = next(instances)
            assert [each.address for each in news.added + news.updated] == [ADDRESSES[step]]
            eventually(lambda step=step: client.health.choose("web").address == ADDRESSES[step], LIMIT_S, "choose follows")
            eventually(lambda step=step: client.keys.settings("")["step"] == step, LIMIT_S, "the settings follow")
            camera.update(Service("camera", port=port))
            assert [each.port for each in client.health.instances("camera")] == [port]
            assert lock.is_held
            with pytest.raises(LockTaken), client.lock("report", wait=0):
                pass
            yield
    assert client.keys.get("report") is None
    eventually(lambda: not client.health.instances("camera"), LIMIT_S / 2, "the program has left")


def console(cluster, client):
    client.keys.put("config/web/limits.json", "{}")
    expect.set_options(timeout=stretched(LIMIT_S) * 1000)
    with chromium(find_browser(), "127.0.0.1") as browser:
        page = browser.new_page(locale="en-GB")
        page.add_init_script(f"sessionStorage.setItem('rostra.token', '{cluster.site.token}')")
        visitor = Visitor(page, f"http://{AGENT}/ui/")
        for path in sized(("dc1/now", "dc1/services/web", "dc1/nodes", "dc1/cluster", "dc1/status"), full=PAGES):
            visitor.open(path)
        assert visitor.complaints == []

        visitor.allow("status of 50[23]|ERR_INCOMPLETE_CHUNKED_ENCODING")
        visitor.open("dc1/services")
        for step in STEPS:
            expect(page.get_by_role("link", name=step, exact=True)).to_be_visible()
            expect(page.get_by_text("Disconnected since")).to_be_hidden()
            yield
        visitor.open("dc1/kv/step")
        visitor.click("Edit")
        page.get_by_role("textbox", name="Value").fill("last")
        visitor.click("Review …")
        visitor.click("Save 1 line")
        expect(page.get_by_text("Saved.")).to_be_visible()
        assert (client.keys.get("step").value, visitor.complaints) == (b"last", [])


@pytest.mark.interop("haproxy")
@pytest.mark.parametrize("mode", sized(["secure"], full=["secure", "open"]))
@isolated
def test_programs_outlive_every_replica_that_they_began_with(mode):
    with balanced(is_secure=mode == "secure") as cluster, ExitStack() as stack:
        client = stack.enter_context(Client(AGENT, token=cluster.site.token, timeout=stretched(LIMIT_S)))
        users = [traefik(cluster), commands(cluster, client), python_client(cluster, client), prometheus(cluster), console(cluster, client)]
        for user in users:
            stack.enter_context(closing(user))

        def all_see(step):
            change(cluster, client, step)
            for user in users:
                next(user)

        all_see("first")
        cluster.processes["a"].send(signal.SIGTERM)
        assert cluster.processes["a"].wait(LIMIT_S) == 0
        all_see("second")
        cluster.start_replica("a")
        cluster.wait_until_used("a", "b")
        cluster.processes["b"].kill()  # it has every stream and watch by now
        all_see("third")
        for user in users:
            assert list(user) == []
