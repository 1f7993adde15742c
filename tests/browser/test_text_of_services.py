"""Names, tags, metadata and outputs of checks are shown as they were written, whatever they contain."""

from urllib.parse import urlencode

import pytest
from playwright.sync_api import expect

from ..process.harness.deployment import Deployment
from .visitor import Visitor

TEXTS = {
    "markup": "<img src=x onerror=alert(1)></script><b>",
    "quotes": "a\"b'c`d&amp;e",
    "slashes": "a//b/../c%2e%2e?d#e",
    "right to left": "\u202eabc \u05e9\u05dc\u05d5\u05dd\u202c",
    "long": "x" * 1024,
}


@pytest.mark.parametrize("text", TEXTS.values(), ids=TEXTS)
def test_it_is_text_on_every_page(visitor: Visitor, agent: Deployment, text: str) -> None:
    service = {"ID": text, "Service": text, "Port": 80, "Tags": [text], "Meta": {"note": text[:512], "link": "javascript:alert(1)"}}
    check = {"CheckID": text, "Name": text, "Status": "critical", "ServiceID": text, "Output": text * 4}
    agent.api.register(text, "10.9.9.9", NodeMeta={"note": text[:512]}, Service=service, Check=check)
    page = visitor.page
    page.on("dialog", lambda dialog: pytest.fail(f"a script ran: {dialog.message}"))
    try:
        visitor.open("dc1/now")
        visitor.click(page.get_by_role("link", name=text, exact=True).first)
        expect(page.get_by_role("heading", level=1)).to_contain_text(text)
        expect(page.get_by_role("table")).to_contain_text("10.9.9.9:80")
        visitor.open("dc1/services/-/instances/-/-?" + urlencode({"service": text, "node": text, "id": text}))
        expect(page.get_by_text("10.9.9.9:80")).to_be_visible()
        expect(page.locator("pre")).to_contain_text(text[:1000])
        assert not page.locator("a[href^='javascript:']").count()
        visitor.open("dc1/nodes/-?" + urlencode({"node": text}))
        expect(page.get_by_role("button", name="Remove …")).to_be_visible()
        assert not page.locator("main img").count()
        assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    finally:
        agent.api.deregister(text)
