"""A difference from Consul in a status code, an index or a wake-up is called harmless only with a test that has a real client."""

import re
from pathlib import Path

import pytest

PAGE = Path(__file__).parents[2] / "docs/reference/differences.md"
RISKY = re.compile(r"\b[1-5](\d\d|xx)\b(?! bytes)|NXDOMAIN|SERVFAIL|REFUSED|NOTIMP|FORMERR|(?i:\bcode|index|wake|blocking|waiting|watch)")
EVIDENCE = re.compile(r'\[test\]\((\.\./\.\./tests/interop/\S+) "(test_\w+)"\)')


def lacks_evidence(row):
    if "| Harmless" not in row or not RISKY.search(row):
        return False
    link = EVIDENCE.search(row)
    return link is None or f"def {link[2]}(" not in (PAGE.parent / link[1]).read_text()


def test_each_such_row_links_its_test():
    assert list(filter(lacks_evidence, PAGE.read_text().splitlines())) == []


@pytest.mark.parametrize("case", ["503", "`X-Consul-Index`", "Wakes later", "REFUSED"])
@pytest.mark.parametrize("link", ["", '([test](../../tests/interop/clients/test_harmless.py "test_gone"))'])
def test_a_new_row_without_a_test_is_found(case, link):
    assert lacks_evidence(f"| Case | Other | {case} | Harmless {link} |")
