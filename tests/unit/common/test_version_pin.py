"""A process loads no module of another installation."""

import importlib.util
import sys

import pytest

from rostra import version
from rostra.common.first_use import REPLACED, check_version, pin_version
from rostra.errors import Unavailable


@pytest.mark.parametrize("is_removed", [False, True], ids=["upgraded", "removed"])
def test_modules_of_two_versions_never_mix(tmp_path, monkeypatch, is_removed):
    (file := tmp_path / "version.py").write_text("old")
    monkeypatch.setattr(version, "__file__", str(file))
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    pin_version()
    check_version()
    assert importlib.util.find_spec("rostra.common.not_loaded") is None

    file.unlink()
    if not is_removed:
        file.write_text("newer")

    with pytest.raises(Unavailable, match=REPLACED):
        importlib.import_module("rostra.common.not_loaded")
    with pytest.raises(Unavailable, match=REPLACED):
        check_version()
    assert importlib.util.find_spec("another_library") is None
