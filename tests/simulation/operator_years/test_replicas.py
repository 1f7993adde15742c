"""Replicas come and go in a cluster with a virtual clock."""

import json
import logging

from .site import Site
from .years import Years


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

        (verdicts, _), backups = status(), sorted(years.destination.iterdir())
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
        assert "rostra status -format=json shows all 202." in years._rostra("status")
        site.sleep(8 * 60)
        assert status() == (verdicts, ["reporting"])
        assert sorted(years.destination.iterdir()) == backups
        assert set(caplog.messages) == {"failed to fetch node certificate and cluster secrets"}, "only that of cut_off"

        cut_off.is_cut_off = False
        site.sleep(30)
        assert staying.exit is None
        assert "expires after an hour without a report" in str(cut_off.exit)


def test_a_failed_replica_is_listed_within_45_s_and_heartbeats_write_nothing():
    with Site() as site:
        years = Years(site)
        for command in ("begin 3", "scale 3"):
            years.do(command)
        years.finish()
        healthy, cut_off, disconnected = years.replicas

        def listed(field):
            found = {each["name"]: each[field] for each in json.loads(years._rostra("status", "-format=json"))["replicas"]}
            return [found[each.name] for each in (healthy, cut_off, disconnected)]

        cut_off.is_cut_off = True
        disconnected.reaches_server_port = False
        site.sleep(40)
        reports = set()
        for _ in range(6):
            assert listed("state") == ["reporting", "silent", "disconnected"]
            reports.add(listed("reported_ms")[0])
            site.sleep(10)
        assert len(reports) <= 2
        cut_off.is_cut_off = False
        disconnected.reaches_server_port = True
        site.sleep(30)
        assert listed("state") == ["reporting"] * 3
