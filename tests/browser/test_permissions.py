"""The console offers no action that the token may not take.

The walk collects each button, form, text area, tab and link to access control on each page. Each must be in ``HARMLESS``, or in ``OFFERS``
with the tokens that get it. So a new action fails here until it is listed, and then it fails if it does not ask for its right.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import BrowserContext, expect

import rostra.gateway.console
from rostra.common.model.access import ANONYMOUS_TOKEN
from tests.support.pressure import stretched

from ..process.harness.deployment import Deployment
from .conftest import console_agent, visiting
from .tokens import MANAGEMENT, REFUSED, SETTINGS, create
from .town import settle
from .visitor import Visitor

SEES = " ".join(f'{resource}_prefix "" {{ policy = "read" }}' for resource in ("key", "node", "service", "session", "query", "agent"))
RULES = {
    "anonymous": SEES,
    "reader": f'{SEES} acl = "read" keyring = "read" operator = "read"',
    "config": f'{SEES} operator = "read" key_prefix "config/web/" {{ policy = "write" }} session "db-1" {{ policy = "write" }}',
    "web": f'{SEES} service "web" {{ policy = "write" }} node "db-1" {{ policy = "write" }} '
    'session_prefix "" { policy = "write" } session "db-1" { policy = "deny" }',
}
ACCESSORS = {name: f"aaaaaaa{number}-2222-3333-4444-555555555555" for number, name in enumerate([*RULES, "admin"])}
SECRETS = {name: accessor.replace("a", "b") for name, accessor in ACCESSORS.items()} | {"anonymous": ""}

TABS = dict.fromkeys(("Tokens", "Policies", "Roles", "Auth methods", "Binding rules"), "reader")
RECORD = {**TABS, "Edit": "", "Delete …": ""}
OFFERS: dict[str, dict[str, str]] = {
    "dc1/now": {"link to a token": "reader"},
    "dc1/services": {},
    "dc1/services/web": {},
    "dc1/services/web/instances/here/web-0": {"Enable maintenance …": "web", "Deregister …": "web"},
    "dc1/services/auth/instances/here/auth-0": {"Enable maintenance …": "", "Deregister …": ""},
    "dc1/services/web/instances/app-1/web-1": {"Deregister …": "web"},
    "dc1/services/auth/instances/app-1/auth-1": {"Deregister …": ""},
    "dc1/services/billing/instances/db-1/billing-1": {"Deregister …": "web"},
    "dc1/nodes": {},
    "dc1/nodes/here": {"Enable maintenance …": ""},
    "dc1/nodes/db-1": {"Remove …": "web"},
    "dc1/changes?kind=key": {"link to a token": "reader"},
    "dc1/cluster": {"Query all members": "reader"},
    "dc1/status": {},
    "dc1/members": {},
    "dc1/map": {},
    "dc1/queries/QUERY": {},
    "dc1/kv/": {"New key": "config"},
    "dc1/kv/config/": {"New key": "config", "Delete prefix …": ""},
    "dc1/kv/config/web/?create=1": {"New key": "config", "Enter a value": "config", "form": "config", "Delete prefix …": "config"},
    "dc1/kv/jobs/?create=1": {"New key": "", "Enter a value": "", "form": "", "Delete prefix …": ""},
    "dc1/kv/config/web/limits.json": {"Edit": "config", "Delete …": "config", "Enable history …": ""},
    "dc1/kv/jobs/leader": {"Edit": "", "Delete …": "", "Enable history …": ""},
    "dc1/kv/config/web/none": {"Create key": "config", "Enable history …": ""},
    "dc1/kv/jobs/none?new=1": {"text area": "", "Review …": "", "Cancel": "", "Enable history …": ""},
    "dc1/locks": {"Release …": "config", "Invalidate …": "web"},
    "dc1/acls/?method=GET&path=/v1/kv/a": {**TABS, "link to a policy": "reader"},
    "dc1/acls/tokens": {**TABS, "New token": "", "link to a token": "reader"},
    "dc1/acls/roles": {**TABS, "New role": ""},
    "dc1/acls/policies/create": {**TABS, "form": "", "text area": "", "Review …": "", "Cancel": ""},
    "dc1/acls/policies/web": RECORD,
    "dc1/acls/policies/global-management": {**TABS, "Edit": ""},
    f"dc1/acls/tokens/{ACCESSORS['config']}": {**RECORD, "link to a policy": "reader"},
    f"dc1/acls/tokens/{ACCESSORS['admin']}": {**TABS, "Edit": "", "link to a policy": "reader"},
    f"dc1/acls/tokens/{ANONYMOUS_TOKEN}": {**TABS, "Edit": "", "link to a policy": "reader"},
    "setting": {},
}
"""For each page, what ``admin`` is offered, and which other tokens are offered that too."""
WALKS = {"config": "kv|locks", "web": "instances|nodes|locks"}
"""Tokens that may write a part visit only the pages of that part, to save time."""
HARMLESS = re.compile(
    r"Copy .*|Pause|Deleted keys|Clear( token)?|Show|Show all.*|Explain|Check a request|Use this token"
    r"|form: (Explain|Use this token)"
)
"""These need no right. Nor do filters, which are in a search form or have ``aria-pressed``."""

COUNT_REQUESTS = """
globalThis.under_way = globalThis.begun = 0;
for (const [owner, name] of [[globalThis, "fetch"], ...["json", "text", "arrayBuffer"].map((name) => [Response.prototype, name])]) {
  const real = owner[name];
  owner[name] = function (...given) {
    under_way++;
    begun++;
    return real.apply(this, given).finally(() => under_way--);
  };
}"""
VISIT = """async ([address, own]) => {
  const { $app, $routes } = $modules;
  await $app.go(address);
  const pause = () => new Promise((resolve) => setTimeout(resolve, 5));
  // Each drawing may ask new questions. The page is complete when one asks none.
  for (let quiet = 0; quiet < 2; quiet++) {
    for (let folded; (folded = document.querySelector("details:not([open])")); ) {
      folded.open = true;
      await new Promise((resolve) => folded.addEventListener("toggle", resolve, { once: true })); // timers may run before this event
    }
    const before = begun; // a request may begin and end within the pause
    $app.draw();
    await pause();
    if (under_way || begun > before || document.querySelector("main").textContent.includes("Loading …")) quiet = -1;
    while (under_way) await pause();
  }
  const all = (selector) => [...document.querySelectorAll(selector)];
  const links = (part) => all(`main a[href*="${part}"]`).filter((link) => !own || !link.href.endsWith(own));
  return [$routes.routeOf(new URL(address)).page, [
    ...all("button:not([aria-pressed]), input[type=submit], main .tabs a").map((each) => each.textContent),
    ...all("form:not([role=search])").map((form) => `form: ${form.querySelector("button")?.textContent}`),
    ...all("textarea").map(() => "text area"),
    ...links("/acls/tokens/").map(() => "link to a token"),
    ...links("/acls/policies/").map(() => "link to a policy"),
    ...all("a").filter((link) => /[/?&](create|edit|new)\\\\b/.test(link.href)).map((link) => link.textContent),
  ]];
}"""


@pytest.fixture(scope="module")
def town(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """The usual services, two at the agent, a query, a lock on db-1, an idle session on app-1, and the tokens."""
    deployment = console_agent(tmp_path_factory.mktemp("rights"), "-hcl", SETTINGS, f"-encrypt={'A' * 43}=")
    api = deployment.api
    api.act_for(MANAGEMENT)
    try:
        deployment.start()
        settle(api)
        for name in ("web", "auth"):
            api.put("/v1/agent/service/register", {"Name": name, "ID": f"{name}-0"}).raise_for_status()
        api.ask("POST", "/v1/query", {"Name": "near", "Service": {"Service": "web"}}).raise_for_status()
        holder, _ = (api.put("/v1/session/create", {"Node": node, "NodeChecks": []}).json()["ID"] for node in ("db-1", "app-1"))
        assert api.put(f"/v1/kv/jobs/leader?acquire={holder}", "x").json() is True
        for name, rules in RULES.items():
            create(api, "policy", Name=name, Rules=rules)
        create(api, f"token/{ANONYMOUS_TOKEN}", Policies=[{"Name": "anonymous"}])
        for name in SECRETS.keys() - {"anonymous"}:
            policy = name if name in RULES else "global-management"
            create(api, "token", AccessorID=ACCESSORS[name], SecretID=SECRETS[name], Policies=[{"Name": policy}])
        yield deployment
    finally:
        deployment.stop()


@pytest.fixture
def visitor(tabs: BrowserContext, town: Deployment) -> Iterator[Visitor]:
    with visiting(tabs, town.http_address) as found:
        found.allow(f"{REFUSED}|status of 404")
        found.page.add_init_script(COUNT_REQUESTS)
        found.open("setting")
        yield found


def use(visitor: Visitor, token: str) -> None:
    visitor.page.evaluate("secret => sessionStorage.setItem('rostra.token', secret)", SECRETS[token])


def visit(visitor: Visitor, path: str, token: str = "") -> tuple[str, set[str]]:
    """The module of the page, and what it offers. Each token may open its own record."""
    module, found = visitor.page.evaluate(VISIT, [visitor.console + path, ACCESSORS.get(token)])
    return module, {name.partition(": ")[0] for name in found if not HARMLESS.fullmatch(name)}


@pytest.mark.parametrize("token", SECRETS)
def test_each_page_offers_exactly_what_the_token_may_do(visitor: Visitor, town: Deployment, token: str) -> None:
    use(visitor, token)
    query = town.api.get("/v1/query").json()[0]["ID"]
    paths = [path for path, offers in OFFERS.items() if token == "admin" or (offers and re.search(WALKS.get(token, ""), path))]
    visits = {path: visit(visitor, path.replace("QUERY", query), token) for path in paths}
    expected = {path: {name for name, others in offers.items() if token in ("admin", others)} for path, offers in OFFERS.items()}
    wrong = [f"{path}: {offered}, not {expected[path]}" for path, (_, offered) in visits.items() if offered != expected[path]]
    assert not wrong, "\n".join(wrong)
    if token == "admin":
        pages = Path(rostra.gateway.console.__file__).with_name("static") / "pages"
        assert {module for module, _ in visits.values()} == {file.stem for file in pages.iterdir()} - {"login"}  # which only passes on


@pytest.mark.parametrize("path", ["dc1/kv/config/web/limits.json", "dc1/acls/policies/web"])
def test_a_draft_is_not_offered_to_the_next_token(visitor: Visitor, path: str) -> None:
    use(visitor, "admin")
    visit(visitor, path)
    visitor.click("Edit")
    assert "Review …" in visit(visitor, path)[1]
    use(visitor, "reader")
    assert visit(visitor, path)[1] <= TABS.keys()


def test_an_unknown_right_is_not_offered_and_is_asked_for_again(visitor: Visitor) -> None:
    visitor.allow("status of 500")
    use(visitor, "admin")
    main = visitor.page.get_by_role("main")
    assert visit(visitor, "nowhere/kv/")[1] == set()  # the permissions in this datacenter do not count there
    visitor.page.route("**/acl/authorize*", lambda route: route.fulfill(status=500, body="No cluster leader"))
    assert visit(visitor, "dc1/kv/jobs/leader")[1] == set()
    expect(main).to_contain_text("the token's permissions could not be loaded")
    visitor.page.unroute("**/acl/authorize*")
    expect(main.get_by_role("button", name="Edit")).to_be_visible(timeout=stretched(15) * 1000)
    expect(main).not_to_contain_text("unknown")
