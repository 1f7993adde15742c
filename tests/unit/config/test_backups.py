"""The settings of scheduled backups."""

import sys

import pytest

from rostra.errors import ConfigError


def test_only_a_cluster_with_init_has_them_by_default(loaded, tmp_path):
    server = ("-server", f"-data-dir={tmp_path}")
    assert loaded(*server, "-bootstrap").settings.backups.to == ""
    assert loaded(*server, "-init").settings.backups.to == str(tmp_path / "backups")
    assert loaded(*server, "-init", '-hcl=backup { to = "" }').settings.backups.to == ""
    assert "backups are disabled" in str(loaded(*server, "-bootstrap", "-hcl=backup { keep = 3 }").warnings)


@pytest.mark.parametrize(("settings", "days"), [("", 7), ("keep = 3", 0), ("keep = 3 keep_daily = 2", 2)])
def test_keep_alone_bounds_the_number_of_files(loaded, settings, days):
    assert loaded("-dev", f'-hcl=backup {{ to = "a" {settings} }}').settings.backups.keep_daily == days


@pytest.mark.parametrize(
    ("setting", "problem"),
    [
        ('to = "gs://bucket"', "s3://BUCKET"),
        ('to = "s3://key:s3cret@bucket"', "s3://BUCKET"),
        ('to = "s3://bucket"', r"rostra\[aws\]"),
        ('seal_to = "AGE-SECRET-KEY-1s3cret"', "backup.seal_to: expected the public half"),
        ('to = "a" keep = 0', "backup.keep"),
        ('to = "a" interval = "0s"', "backup.interval"),
    ],
)
def test_a_mistake_is_named(loaded, monkeypatch, setting, problem):
    monkeypatch.setitem(sys.modules, "botocore", None)  # as if it were not installed
    with pytest.raises(ConfigError, match=problem) as caught:
        loaded("-dev", f"-hcl=backup {{ {setting} }}")
    assert "s3cret" not in str(caught.value)
