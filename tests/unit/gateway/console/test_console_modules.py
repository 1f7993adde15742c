"""The modules of the web console, joined into few scripts. The browser runs them in ``tests/browser``."""

import re

import pytest

from rostra.gateway.console.assets import STATIC
from rostra.gateway.console.modules import bundle

MODULES = {
    "main.js": 'import { go } from "./app.js";\n\ngo();\n',
    "app.js": "// All.\n\nconst SIZE = 1;\n/**\n * Opens.\n */\nexport async function go() {\n  /* now */\n  f(`${SIZE}`); // do\n}\n",
    "both.js": "const SIZE = 2;\nexport class Both {}\n",
    "one.js": "export const one = 1;\n",
    "pages/a.js": 'import { Both as Two } from "../both.js";\nimport { one } from "../one.js";\n\nexport default [Two, one];\n',
    "pages/b.js": 'import {\n  Both,\n} from "../both.js";\nimport { go } from "../app.js";\n\nexport default [Both, go];\n',
}


def test_what_the_main_script_and_several_pages_import_is_there_once() -> None:
    scripts = bundle(MODULES)
    assert scripts["common.js"].splitlines() == [
        "globalThis.$pages = {};",
        "const $app = (() => {", "const SIZE = 1;async function go() {f(`${SIZE}`); // do", "}return { go };", "})();",
        "const $both = (() => {", "const SIZE = 2;class Both {}return { Both };", "})();",
        "globalThis.$modules = { $app, $both };",
    ]  # fmt: skip
    assert scripts["main.js"].splitlines() == [
        "const { $app } = $modules;", "const $main = (() => {", "const { go } = $app;go();return {  };", "})();",
    ]  # fmt: skip


def test_a_page_has_the_rest() -> None:
    assert bundle(MODULES)["pages/a.js"].splitlines() == [
        "const { $both } = $modules;",
        "const $one = (() => {", "const one = 1;return { one };", "})();",
        "const $pages_a = (() => {", "const { Both: Two } = $both;const { one } = $one;const $default = [Two, one];return { $default };",
        "})();",
        "$pages.a = $pages_a.$default;",
    ]  # fmt: skip


def test_a_page_that_another_one_imports_is_there_once() -> None:
    scripts = bundle({**MODULES, "pages/c.js": 'import { two } from "./b.js";\n\nexport default two;\n'})
    assert scripts["pages/b.js"] == "const { $pages_b } = $modules;\n$pages.b = $pages_b.$default;\n"


def test_modules_that_import_each_other_cannot_be_joined() -> None:
    with pytest.raises(ValueError, match=r"circular import between console modules: .*one.js, app.js"):
        bundle({**MODULES, "app.js": 'import { one } from "./one.js";\n', "one.js": 'import { go } from "./app.js";\n'})


def test_the_scripts_of_the_console_can_be_in_a_page() -> None:
    """An ``import`` or ``export`` inside a function would be an error of the whole script, and some texts would end its element."""
    scripts = bundle({path.relative_to(STATIC).as_posix(): path.read_text() for path in STATIC.rglob("*.js")})
    assert len(scripts) > 10
    for name, script in scripts.items():
        assert not re.search(r"^(?:import|export)\b|</script|<!--", script, re.MULTILINE | re.IGNORECASE), name
        assert not [line for line in script.splitlines() if line.count("`") % 2], "a template literal would lose its indentation"
