"""Replicas come and go in a cluster with a virtual clock."""

from __future__ import annotations

import json
import logging

import pytest

from .site import Site
from .years import Years

pytestmark = pytest.mark.long


def test_200_replicas_that_came_and_went_expire_and_cause_no_backup_and_no_warning(caplog):
    with Site() as site:
        years = Years(site)
        years.server_flags = ["-hcl", 'backup { interval = "24h" }']
        for command in ("begin 1", "scale 2"):
            years.do(command)
        years.finish()
        staying, cut_off = years.replicas

        def status():
            found = json.loads(years._rostra("status", "-format=json"))
            return {each["subject"]: each["state"] for each in found["verdicts"]}, [each["state"] for each in found["replicas"]]

        (verdicts, _), backups = status(), sorted(years.place.iterdir())
        assert verdicts["backups"] == "passing"
        logger = logging.getLogger("rostra")  # the site restores it
        logger.setLevel(logging.WARNING)
        logger.addHandler(caplog.handler)
        for _ in range(10):
            years.scale("22")
            years.scale("2")
            assert status()[0] == verdicts
        cut_off.is_cut_off = True
        site.sleep(55 * 60)
        assert status() == (verdicts, ["reporting", *["silent"] * 201])
        assert "rostra node list shows all 202." in years._rostra("status")
        site.sleep(8 * 60)
        assert status() == (verdicts, ["reporting"])
        assert sorted(years.place.iterdir()) == backups
        assert set(caplog.messages) == {"this node cannot fetch its certificate and the secrets of the cluster"}, "only that of cut_off"

        cut_off.is_cut_off = False
        site.sleep(30)
        assert staying.exit is None
        assert "expires after an hour without a report" in str(cut_off.exit)
