"""The browser refuses markup made of text, and the tests hear what it says."""

import pytest
from playwright.sync_api import Error

from .visitor import Visitor


def test_text_cannot_become_markup(visitor: Visitor) -> None:
    visitor.open()
    with pytest.raises(Error, match="TrustedHTML"):
        visitor.page.evaluate("document.body.innerHTML = '<b>bold</b>'")
    (said,) = visitor.complaints
    assert "requires 'TrustedHTML'" in said
    visitor.allow("requires 'TrustedHTML'")


def test_messages_and_errors_of_scripts_are_complaints(visitor: Visitor) -> None:
    visitor.open()
    visitor.page.evaluate("console.debug('a message'); queueMicrotask(() => { throw Error('a fault') })")
    assert [said.partition(" (")[0] for said in visitor.complaints] == ["debug: a message", "error: a fault"]
    visitor.allow("^debug: a message|^error: a fault")
