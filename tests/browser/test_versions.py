"""The versions of a key in the console: differences, a restore that overwrites nothing unseen, and what is not known."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import BrowserContext, Locator, expect

from ..process.harness.deployment import Deployment
from .conftest import console_agent, visiting
from .pages import NARROW
from .stored import NOT_THERE, Stored
from .tokens import MANAGEMENT, READER, REFUSED, RULES, SETTINGS, create
from .visitor import Visitor


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """It keeps three versions of the keys below ``shop/``. The reader may read them."""
    deployment = console_agent(tmp_path_factory.mktemp("versions"), "-hcl", SETTINGS)
    api = deployment.api
    api.act_for(MANAGEMENT)
    try:
        deployment.start()
        create(api, "policy", Name="shop", Rules=RULES)
        create(api, "token", SecretID=READER, Policies=[{"Name": "shop"}])
        assert api.put("/v1/kv/shop/older", 1).is_success
        assert api.put("/v1/operator/kv-history/shop/?keep=3").is_success
        yield deployment
    finally:
        deployment.stop()


@pytest.fixture
def stored(agent: Deployment) -> Iterator[Stored]:
    found = Stored(agent.http_address, MANAGEMENT)
    yield found
    found.close()


@pytest.fixture
def visitor(tabs: BrowserContext, agent: Deployment) -> Iterator[Visitor]:
    with visiting(tabs, agent.http_address) as found:
        found.allow(f"{REFUSED}|{NOT_THERE}")
        yield found


def use(visitor: Visitor, secret: str) -> None:
    """The next pages have this token. To enter it would take one page more."""
    visitor.page.add_init_script(f"sessionStorage.setItem('rostra.token', '{secret}')")


def rows(visitor: Visitor) -> Locator:
    return visitor.page.get_by_role("table", name="Versions").locator("tbody tr")


def click(visitor: Visitor, row: int, name: str) -> Locator:
    """Returns the dialog that the button opens."""
    visitor.click(rows(visitor).nth(row).get_by_role("button", name=name))
    return visitor.page.get_by_role("dialog")


def test_a_restore_has_the_bytes_and_flags_and_overwrites_nothing_unseen(visitor: Visitor, stored: Stored) -> None:
    use(visitor, MANAGEMENT)
    flags = 2**64 - 1
    stored.write("shop/a//b?", b"\xff\0", flags=flags)
    stored.write("shop/a//b?", b"\xff\0")
    visitor.open("dc1/kv/?key=shop/a//b%3F")
    expect(rows(visitor)).to_contain_text(["2 bytes", "2 bytes"])
    expect(click(visitor, 0, "Diff")).to_contain_text(f"flags {flags} → 0")
    visitor.click("Close")

    dialog = click(visitor, 1, "Restore")
    expect(dialog).to_be_visible()
    stored.write("shop/a//b?", "theirs")
    visitor.click("Save")
    expect(dialog).to_contain_text("Your changes were not saved")
    assert stored.value("shop/a//b?") == b"theirs"
    visitor.click("Show current version")
    expect(rows(visitor)).to_have_count(3)
    click(visitor, 2, "Restore")
    visitor.click("Save")
    expect(visitor.page.get_by_text("Saved.")).to_be_visible()
    assert (stored.value("shop/a//b?"), stored.flags("shop/a//b?")) == (b"\xff\0", flags)


def test_a_button_stays_what_it_is_when_the_permissions_bring_another(visitor: Visitor) -> None:
    use(visitor, MANAGEMENT)
    page, held = visitor.page, []
    page.route("**/v1/internal/acl/authorize*", held.append)
    visitor.open("dc1/kv/shop/")
    deleted = page.get_by_role("button", name="Deleted keys")
    deleted.focus()
    page.unroute("**/v1/internal/acl/authorize*")  # lets the held requests go on
    expect(page.get_by_role("button", name="New key")).to_be_visible()
    expect(deleted).to_be_focused()


def test_a_deleted_key_is_found_from_its_directory_and_comes_back(visitor: Visitor, stored: Stored) -> None:
    use(visitor, MANAGEMENT)
    page = visitor.page
    stored.write("shop/old/port", "80")
    stored.remove("shop/old/port")
    visitor.open("dc1/kv/")
    visitor.click("Deleted keys")
    expect(page.get_by_text("Deleted keys cannot be listed")).to_be_visible()
    visitor.click("Current keys")
    visitor.click("shop/")
    visitor.click("Deleted keys")
    visitor.click("shop/old/port")
    expect(rows(visitor)).to_contain_text(["deleted", "2 bytes"])
    visitor.check_accessibility()
    page.set_viewport_size({"width": NARROW, "height": 640})
    assert page.evaluate("document.documentElement.scrollWidth") <= NARROW
    dialog = click(visitor, 1, "Diff")
    expect(dialog.locator("ins")).to_contain_text("+ 80")
    expect(dialog).not_to_contain_text("unknown")
    visitor.click("Close")
    click(visitor, 1, "Restore").get_by_role("button", name="Create key").click()
    expect(rows(visitor)).to_have_count(3)
    assert stored.value("shop/old/port") == b"80"


def test_a_reader_sees_differences_and_what_was_dropped_is_unknown(visitor: Visitor, stored: Stored) -> None:
    for number in range(5):
        stored.write("shop/busy", f"{number}\n")
    use(visitor, READER)
    visitor.open("dc1/kv/shop/busy")
    expect(visitor.page.get_by_text("This token cannot modify this key.")).to_be_visible()
    expect(rows(visitor).get_by_role("button")).to_have_text(["Diff"] * 3)
    expect(visitor.page.get_by_text("Earlier changes may be missing. Up to 3 versions")).to_be_visible()
    expect(click(visitor, 1, "Diff").locator("del, ins")).to_have_text(["- 2\n", "+ 3\n"])
    visitor.click("Close")
    expect(click(visitor, 2, "Diff")).to_contain_text("The previous value is unknown")
    visitor.click("Close")

    for number in range(2):
        stored.write("shop/older", f"later {number}")
    visitor.open("dc1/kv/shop/older")
    expect(rows(visitor).last).to_contain_text("before history was enabled")
    expect(click(visitor, 2, "Diff")).to_contain_text("The previous value is unknown")


def test_history_that_is_off_or_cannot_be_read_is_not_shown_as_empty(visitor: Visitor, stored: Stored) -> None:
    use(visitor, MANAGEMENT)
    page = visitor.page
    stored.write("other/key", "1")
    visitor.open("dc1/kv/other/key")
    expect(page.get_by_text("History is disabled for this key")).to_contain_text("rostra kv history enable 'other/'")
    visitor.allow("status of 501")
    page.route("**/v1/kv-history/**", lambda route: route.fulfill(status=501, body="this request is not supported"))
    for path in ("dc1/kv/shop/older", "dc1/kv/shop/?deleted=1"):
        visitor.open(path)
        expect(page.get_by_text("History is unavailable.")).to_be_visible()
        expect(page.locator("main")).not_to_contain_text(re.compile("No (versions|deleted keys) recorded"))


@pytest.mark.parametrize("name", ["edit", "create"])
@pytest.mark.parametrize("is_linked", [True, False])
def test_a_deleted_key_with_the_name_of_a_consul_action_is_restored(visitor: Visitor, stored: Stored, name: str, is_linked: bool) -> None:
    key = f"shop/{is_linked}/{name}"
    stored.write(key, "back")
    stored.remove(key)
    visitor.page.add_init_script(f"sessionStorage.setItem('rostra.token', '{MANAGEMENT}')")
    visitor.open("dc1/kv/shop/?deleted=1" if is_linked else f"dc1/kv/{key}")
    if is_linked:
        visitor.click(key)
    expect(visitor.page.get_by_role("heading", level=1)).to_have_text(f"Keys {key}")
    visitor.click(visitor.page.get_by_role("button", name="Restore"))
    visitor.click(visitor.page.get_by_role("dialog").get_by_role("button", name="Create key"))
    expect(visitor.page.locator("pre.value")).to_have_text("back")
