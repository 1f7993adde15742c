"""The HTML page of the web console. It is nearly empty: the modules in ``static`` fill it.

It contains all that the browser needs to show it: the stylesheet, the scripts and the first response. So nothing of it can be lost or come
late, and the browser compiles the scripts while the agent still looks for the response. Scripts of modules run when the page is complete.

All addresses in it are relative, because only the browser knows the prefix that a proxy adds to the path. ``base`` leads to the directory
of the console, and ``api`` to the directory that contains ``v1/``.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from rostra.gateway.console.events import Event

HEAD: Final = Event(b"""<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>rostra</title>
""")
"""Then come the stylesheet and the scripts."""
_BODY: Final = """<link rel="icon" href="{assets}icon.png">
</head>
<body>
<noscript><p>The web console needs JavaScript. <a href="{api}v1/openapi.html">The API page</a> works without it.</p></noscript>
<div id="app"><p class="late">The console does not start. <a href="">Load it again</a></p></div>
<script type="application/json" id="settings">{settings}</script>
{first}</body>
</html>
"""


def body(base: str, api: str, version: str, settings: Mapping[str, Any], first: bytes = b"") -> Event:
    """The rest of the page. ``version`` is the hash of the assets. ``first`` is the JSON of the first response, if it is known already."""
    assets = f"{base}assets/{version}/"
    text = _BODY.format(
        assets=assets,
        api=api,
        settings=_in_html(msgspec.json.encode({"base": base, "api": api, "assets": assets, **settings})),
        first=f'<script type="application/json" id="first">{_in_html(first)}</script>\n' if first else "",
    )
    return Event(text.encode())


def _in_html(document: bytes) -> str:
    """JSON that cannot end its element. ``<`` is only in strings, where it may be escaped."""
    return document.decode().replace("<", "\\u003c")
