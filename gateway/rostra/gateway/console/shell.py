"""The HTML page of the web console. It is nearly empty: the modules in ``static`` fill it.

The stylesheet, the scripts and the initial data are all inlined. So none of them can fail to load or arrive late, and the browser compiles
the scripts while the agent is still fetching the data. Module scripts run when the page is complete.

All URLs in the page are relative, because only the browser knows the path prefix that a proxy adds. ``base`` is the relative URL of the
console, and ``api`` that of the directory that contains ``v1/``.

Because of the inlining, the page is complete even if agents of different versions share a proxy. Browsers cannot cache the scripts, and
errors report line numbers of the bundled page.
"""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from rostra.gateway.console.events import StreamEvent

HEAD: Final = StreamEvent(b"""<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>rostra</title>
""")
"""The start of the page. The stylesheet and the scripts follow it."""
_BODY: Final = """<link rel="icon" href="{assets}icon.png">
</head>
<body>
<noscript><p>The web console needs JavaScript. <a href="{api}v1/openapi.html">The API page</a> works without it.</p></noscript>
<div id="app"><p class="late">The console failed to start. <a href="">Reload</a></p></div>
<script type="application/json" id="settings">{settings}</script>
{first}</body>
</html>
"""


def body(base: str, api: str, version: str, settings: Mapping[str, Any], first: bytes = b"") -> StreamEvent:
    """Returns the rest of the page. ``version`` is the hash of the assets. ``first`` is the JSON of the initial data, if it is
    available."""
    assets = f"{base}assets/{version}/"
    text = _BODY.format(
        assets=assets,
        api=api,
        settings=_in_html(msgspec.json.encode({"base": base, "api": api, "assets": assets, **settings})),
        first=f'<script type="application/json" id="first">{_in_html(first)}</script>\n' if first else "",
    )
    return StreamEvent(text.encode())


def _in_html(document: bytes) -> str:
    """Escapes JSON so that it cannot close its script element. ``<`` occurs only in strings, where it may be escaped."""
    return document.decode().replace("<", "\\u003c")
