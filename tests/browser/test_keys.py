"""Keys in the console: an edit within four clicks, two writers of one key, and bytes that stay as they are."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Locator, expect

from ..process.harness.deployment import Deployment
from .stored import NOT_THERE, Stored
from .visitor import Visitor

LIMITS = '{\n  "per_client": 200,\n  "burst": 20\n}'


@pytest.fixture
def stored(agent: Deployment) -> Iterator[Stored]:
    found = Stored(agent.http_address)
    yield found
    found.close()


def value(visitor: Visitor) -> Locator:
    return visitor.page.get_by_role("textbox", name="Value")


def dialog(visitor: Visitor) -> Locator:
    return visitor.page.get_by_role("dialog")


def write(visitor: Visitor, action: str) -> None:
    """Goes through the review to the end."""
    visitor.click("Review …")
    visitor.click(dialog(visitor).get_by_role("button", name=action, exact=True))
    expect(dialog(visitor)).to_have_count(0)


def test_a_key_is_found_and_edited_within_four_clicks(visitor: Visitor, stored: Stored) -> None:
    stored.write("config/task/limits.json", LIMITS)
    visitor.open()
    visitor.page.get_by_role("combobox", name="Search").fill("task/limits")
    visitor.click(visitor.page.get_by_role("option", name="config/task/limits.json"))
    visitor.click("Edit")
    value(visitor).fill(LIMITS.replace("200", "400"))
    visitor.click("Review …")
    expect(dialog(visitor).locator("del")).to_have_text('-   "per_client": 200,\n')
    expect(dialog(visitor).locator("ins")).to_have_text('+   "per_client": 400,\n')
    visitor.check_accessibility()
    assert stored.value("config/task/limits.json") == LIMITS.encode()
    visitor.click("Save 1 line")
    expect(visitor.page.get_by_text("Saved.")).to_be_visible()
    assert stored.value("config/task/limits.json") == LIMITS.replace("200", "400").encode()
    assert visitor.clicks <= 4

    visitor.click("Restore previous value …")
    visitor.click("Save 1 line")
    expect(visitor.page.locator("pre.value")).to_have_text(LIMITS)
    assert stored.value("config/task/limits.json") == LIMITS.encode()


def test_by_keyboard_alone(visitor: Visitor, stored: Stored) -> None:
    stored.write("config/keyboard", "4\n")
    keyboard = visitor.page.keyboard
    visitor.open()
    expect(visitor.page.get_by_role("heading", level=1)).to_be_visible()
    keyboard.press("/")
    keyboard.type("config/keyb")
    expect(visitor.page.get_by_role("option", name="config/keyboard")).to_be_visible()
    keyboard.press("Enter")
    visitor.press("Edit")
    keyboard.press("Control+Home")
    keyboard.type("6")
    visitor.press("Review …")
    # The same key, pressed once too often, must not write.
    keyboard.press("Enter")
    expect(dialog(visitor)).to_be_visible()
    assert stored.value("config/keyboard") == b"4\n"
    visitor.press("Save 1 line")
    expect(visitor.page.get_by_text("Saved.")).to_be_visible()
    assert stored.value("config/keyboard") == b"64\n"


def test_the_second_writer_sees_the_change_of_the_first_and_loses_nothing(visitor: Visitor, stored: Stored) -> None:
    stored.write("config/two", "a\nb\nc\nd\ne\n")
    visitor.open("dc1/kv/config/two")
    visitor.click("Edit")
    value(visitor).fill("a\nMINE\nc\nd\ne\n")
    visitor.click("Review …")
    stored.write("config/two", "a\nb\nc\nd\nTHEIRS\n")
    visitor.click("Save 1 line")
    expect(dialog(visitor)).to_contain_text("Your changes were not saved")
    assert stored.value("config/two") == b"a\nb\nc\nd\nTHEIRS\n"

    visitor.click("Show current version")
    visitor.click("Show their changes")
    expect(visitor.page.locator("ins")).to_have_text("+ THEIRS\n")
    visitor.click("Merge my changes")
    expect(value(visitor)).to_have_value("a\nMINE\nc\nd\nTHEIRS\n")
    write(visitor, "Save 1 line")
    assert stored.value("config/two") == b"a\nMINE\nc\nd\nTHEIRS\n"


def test_what_both_changed_is_said(visitor: Visitor, stored: Stored) -> None:
    stored.write("config/clash", "old\n")
    visitor.open("dc1/kv/config/clash")
    visitor.click("Edit")
    value(visitor).fill("mine\n")
    stored.write("config/clash", "theirs\n")
    visitor.click("Merge my changes")
    expect(visitor.page.get_by_text("both edits changed the same lines")).to_be_visible()
    visitor.click("Review …")
    expect(dialog(visitor).locator("del")).to_have_text("- theirs\n")


def test_a_key_that_was_deleted_meanwhile_is_not_created_unseen(visitor: Visitor, stored: Stored) -> None:
    visitor.allow(NOT_THERE)
    stored.write("config/gone", "old")
    visitor.open("dc1/kv/config/gone")
    visitor.click("Edit")
    value(visitor).fill("new")
    visitor.click("Review …")
    stored.remove("config/gone")
    visitor.click("Save 1 line")
    visitor.click("Show current version")
    assert stored.value("config/gone") is None
    visitor.click("Recreate with my value")
    write(visitor, "Create key")
    assert stored.value("config/gone") == b"new"


def test_an_unfinished_text_survives_a_visit_to_another_page(visitor: Visitor, stored: Stored) -> None:
    stored.write("config/draft", "old")
    visitor.open("dc1/kv/config/draft")
    visitor.click("Edit")
    value(visitor).fill("half of it")
    visitor.click("Locks")
    visitor.page.go_back()
    expect(value(visitor)).to_have_value("half of it")


def test_line_ends_and_flags_stay(visitor: Visitor, stored: Stored) -> None:
    flags = 2**63 + 5
    stored.write("config/dos.ini", b"\xef\xbb\xbf[a]\r\nb=1\r\nc=2", flags=flags)
    visitor.open("dc1/kv/config/dos.ini")
    visitor.click("Edit")
    value(visitor).press("Control+End")
    visitor.page.keyboard.type("0\nd=3")
    write(visitor, "Save 2 lines")
    assert stored.value("config/dos.ini") == b"\xef\xbb\xbf[a]\r\nb=1\r\nc=20\r\nd=3"
    assert stored.flags("config/dos.ini") == flags


def test_what_is_no_text_is_shown_in_hex_and_cannot_be_edited(visitor: Visitor, stored: Stored) -> None:
    stored.write("config/cert.der", b"\x30\x82\x00\xffabc")
    visitor.open("dc1/kv/config/cert.der")
    expect(visitor.page.locator("pre.value")).to_contain_text("30 82 00 ff 61 62 63")
    expect(visitor.page.get_by_role("button", name="Delete …")).to_be_visible()
    expect(visitor.page.get_by_role("button", name="Edit")).to_have_count(0)


def test_an_empty_value_can_be_edited_and_bad_json_is_a_warning(visitor: Visitor, stored: Stored) -> None:
    stored.write("config/empty.json", b"")
    visitor.open("dc1/kv/config/empty.json")
    visitor.click("Edit")
    value(visitor).fill('{"a": 1,}')
    expect(visitor.page.get_by_text("the value is not valid JSON")).to_be_visible()
    write(visitor, "Save 1 line")
    assert stored.value("config/empty.json") == b'{"a": 1,}'


@pytest.mark.parametrize("name", ['<img src=x onerror=alert(1)>//./"it\'s"?a=1&b#c %2F+', "\u202eevil\u202c/مفتاح/" + "long-" * 80])
def test_names_and_values_stay_text(visitor: Visitor, stored: Stored, name: str) -> None:
    """Created, read again and deleted under a name that an address or a page could take for something else."""
    visitor.allow(NOT_THERE)
    visitor.open("dc1/kv/")
    visitor.click("New key")
    visitor.page.get_by_label("Key name").fill(name)
    visitor.click("Enter a value")
    value(visitor).fill("<script>alert(1)</script>")
    write(visitor, "Create key")
    assert stored.value(name) == b"<script>alert(1)</script>"
    expect(visitor.page.get_by_text("Saved.")).to_be_visible()  # until then, the address is that of a new key
    visitor.page.reload()
    expect(visitor.page.get_by_role("heading", level=1)).to_have_text(f"Keys {name}")
    expect(visitor.page.locator("pre.value")).to_have_text("<script>alert(1)</script>")
    visitor.click("Delete …")
    visitor.click("Delete key")
    expect(visitor.page.get_by_text("Deleted.")).to_be_visible()
    assert stored.value(name) is None


def test_a_created_key_is_not_taken_for_somebody_elses(visitor: Visitor, stored: Stored) -> None:
    """Between the write and the response to the next read, no second edit begins."""
    visitor.allow(NOT_THERE)
    visitor.open("dc1/kv/slow?new=1")
    value(visitor).fill("mine")
    held = []
    visitor.page.route("**/v1/kv/slow*", lambda route: held.append(route) if route.request.method == "GET" else route.continue_())
    write(visitor, "Create key")
    expect(value(visitor)).to_have_count(0)
    visitor.page.unroute_all()
    expect(visitor.page.get_by_text("Saved.")).to_be_visible()
    expect(visitor.page.locator("pre.value")).to_have_text("mine")


@pytest.mark.parametrize("action", ["Create key", "Save 1 line"])
def test_a_write_is_confirmed_although_the_next_read_fails(visitor: Visitor, stored: Stored, action: str) -> None:
    visitor.allow(NOT_THERE)
    visitor.allow("status of 500")
    key = f"unread/{action.split()[0]}"
    if action == "Create key":
        visitor.open(f"dc1/kv/{key}?new=1")
    else:
        stored.write(key, "old")
        visitor.open(f"dc1/kv/{key}")
        visitor.click("Edit")
    value(visitor).fill("new")
    visitor.page.route(
        f"**/v1/kv/{key}*",
        lambda route: route.fulfill(status=500, body="No cluster leader") if route.request.method == "GET" else route.continue_(),
    )
    write(visitor, action)
    expect(visitor.page.get_by_text("Saved.")).to_be_visible()
    assert stored.value(key) == b"new"


def test_a_directory_with_many_keys_comes_in_windows_and_is_deleted_by_its_name(visitor: Visitor, stored: Stored) -> None:
    visitor.allow(NOT_THERE)
    for number in range(201):
        stored.write(f"many/{number:03}/x", b"")
    visitor.open("dc1/kv/many/")
    expect(visitor.page.get_by_role("row")).to_have_count(201)
    visitor.click("Next 200")
    expect(visitor.page.get_by_role("link", name="200/", exact=True)).to_be_visible()
    visitor.page.get_by_role("searchbox", name="Filter by prefix").fill("01")
    expect(visitor.page.get_by_role("row")).to_have_count(11)

    visitor.click("Delete prefix …")
    delete = dialog(visitor).get_by_role("button", name="Delete 201 keys")
    expect(delete).to_be_disabled()
    visitor.page.keyboard.type("many/")
    visitor.click(delete)
    expect(visitor.page.get_by_role("heading", level=1)).to_have_text("Keys")
    assert stored.value("many/000/x") is None


def test_the_addresses_of_consuls_console(visitor: Visitor, stored: Stored) -> None:
    visitor.allow(NOT_THERE)
    stored.write("config/old", "1")
    for address, leads_to in (("config/old/edit", "config/old"), ("config/create", "config/?create=1"), ("create", "?create=1")):
        visitor.open(f"dc1/kv/{address}")
        expect(visitor.page).to_have_url(f"{visitor.console}dc1/kv/{leads_to}")


@pytest.mark.parametrize("status", [429, 503])
def test_a_refused_write_promises_no_retry(visitor: Visitor, stored: Stored, status: int) -> None:
    stored.write("config/limited", "1")
    visitor.allow(f"status of {status}")
    visitor.page.route("**/limited?cas=*", lambda route: route.fulfill(status=status, body="rate limit exceeded"))
    visitor.open("dc1/kv/config/limited")
    visitor.click("Delete …")
    visitor.click("Delete key")
    expect(dialog(visitor).get_by_role("alert")).to_have_text("Request failed: rate limit exceeded")


def test_a_missing_key_is_not_mistaken_for_the_one_with_its_clean_name(visitor: Visitor, stored: Stored) -> None:
    stored.write("config/twin", "clean")
    visitor.open("dc1/kv/?key=config//twin")
    expect(visitor.page.locator("main")).to_contain_text("Key not found.")


def test_a_write_that_was_sent_offers_no_cancellation(visitor: Visitor, stored: Stored) -> None:
    stored.write("config/slow", "1")
    visitor.page.route("**/slow?cas=*", lambda _route: None)
    visitor.open("dc1/kv/config/slow")
    visitor.click("Delete …")
    visitor.click("Delete key")
    expect(dialog(visitor).get_by_role("button")).to_have_text(["Delete key", "Close", "Copy command"])


@pytest.mark.parametrize("is_new", [True, False])
def test_two_values_for_an_empty_key_are_a_conflict(visitor: Visitor, stored: Stored, is_new: bool) -> None:
    visitor.allow(NOT_THERE)
    key = f"config/flag-{is_new}"
    if not is_new:
        stored.write(key, "")
    visitor.open(f"dc1/kv/{key}")
    visitor.click("Create key" if is_new else "Edit")
    value(visitor).fill("true")
    stored.write(key, "false")
    visitor.click("Merge my changes")
    expect(value(visitor)).to_have_value("true")
    expect(visitor.page.get_by_text("both edits changed the same lines")).to_be_visible()


def test_cancel_keeps_the_focus_in_the_page(visitor: Visitor, stored: Stored) -> None:
    stored.write("config/focus", "1")
    visitor.open("dc1/kv/config/focus")
    visitor.click("Edit")
    visitor.press("Cancel")
    expect(value(visitor)).to_have_count(0)
    expect(visitor.page.locator("main :focus")).to_have_count(1)


def test_enter_in_a_field_confirms_a_dialog_that_is_ready(visitor: Visitor, stored: Stored) -> None:
    visitor.allow(NOT_THERE)
    stored.write("typed/a", "1")
    visitor.open("dc1/kv/typed/")
    visitor.click("Delete prefix …")
    field = dialog(visitor).get_by_role("textbox")
    field.fill("typed")
    field.press("Enter")
    expect(dialog(visitor).get_by_role("button", name="Delete 1 key")).to_have_attribute("aria-busy", "false")
    assert stored.value("typed/a") == b"1"
    field.fill("typed/")
    field.press("Enter")
    expect(dialog(visitor)).to_have_count(0)
    assert stored.value("typed/a") is None


def test_the_enter_that_opens_a_dialog_does_not_also_confirm_it(visitor: Visitor) -> None:
    visitor.open("dc1/nodes/here")
    expect(visitor.page.get_by_role("button", name="Enable maintenance …")).to_be_enabled()
    visitor.press("Enable maintenance …")
    expect(dialog(visitor).get_by_role("textbox")).to_be_focused()
    visitor.page.keyboard.press("Enter")
    expect(dialog(visitor).locator("button.primary")).to_have_attribute("aria-busy", "false")


@pytest.mark.parametrize("name", [".", ".."])
def test_a_name_that_no_url_can_carry_is_explained(visitor: Visitor, name: str) -> None:
    visitor.allow(NOT_THERE)
    visitor.open("dc1/kv/?create=1")
    visitor.page.get_by_label("Key name").fill(name)
    visitor.click("Enter a value")
    expect(visitor.page.get_by_role("main")).to_contain_text(f"Browsers cannot send the name “{name}”")
    expect(value(visitor)).to_have_count(0)
