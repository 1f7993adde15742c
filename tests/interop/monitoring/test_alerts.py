"""Each alert rule fires when it should and is quiet otherwise, by promtool. Each has its paragraph in the guide."""

import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from rostra.common.model.troubles import KINDS

from .shipped import ALERTS, GUIDE, ROOT, RULES

MINUTES = 40
LEADS = "consul_server_isLeader 1"
LAST_BACKUP = "rostra_backup_last_success_timestamp_seconds"
LEFT, SOON = "rostra_tls_certificate_expiry_seconds", "rostra_tls_certificate_ends_soon"
DISK = "rostra_disk_size_bytes 100; rostra_disk_free_bytes"
ETCD = "rostra_etcd_database_quota_bytes 100; rostra_etcd_database_bytes"
ANSWERING = "rostra_etcd_answering_members_count"
MISSING = "rostra_autopilot_missing_voters_count"
CHECKS = "rostra_catalog_checks_by_status_count"
LAG = "rostra_loop_lag_seconds_count 0+100; rostra_loop_lag_seconds_sum"
REQUESTS = "consul_client_rpc 0+100; consul_client_rpc_failed"
DNS = "rostra_dns_answers_total,rcode=NOERROR 0+100; rostra_dns_answers_total,rcode="
SLOWED = "rostra_catalog_agentless_slowed_seconds_total"
EXPIRED, INSTANCES = "rostra_catalog_agentless_expired_checks_total", "rostra_catalog_agentless_instances"
FAILURES = "rostra_rpc_failures_total,code="
OMITTED = "rostra_services_omitted"


def web(server: str = "a", *, gone: bool = False, **counts: int) -> str:
    """The series of a service on one server. If it is ``gone``, they end five minutes before the evaluation."""
    start, ending = f"rostra_service_instances,service=web,instance={server}", f"x{MINUTES - 6} stale" if gone else ""
    return "; ".join(f"{start},status={each} {counts.get(each, 0)}{ending}" for each in ("passing", "warning", "critical", "maintenance"))


def troubles(*, critical: bool) -> list[str]:
    return [f"rostra_trouble,kind={name} 1" for name, kind in KINDS.items() if kind.is_critical == critical]


CASES: dict[str, tuple[list[str], list[str]]] = {
    "RostraNotScraped": (["", "up,job=consul 1"], ["up 1", "up 0"]),
    "RostraAgentDown": (["up 0"], ["up 1", "up,job=node 0", "up 1x39 0"]),
    "RostraProcessDown": (["consul_role_up 0", "consul_role_up NaN"], ["consul_role_up 1"]),
    "RostraRoleNotReady": (["rostra_role_ready 0"], ["rostra_role_ready 1"]),
    "RostraTrouble": (troubles(critical=False), [*troubles(critical=True), "rostra_trouble,kind=clock_off 0"]),
    "RostraCriticalTrouble": (troubles(critical=True), [*troubles(critical=False), "rostra_trouble,kind=name_taken 0"]),
    "RostraDatacenterUnreachable": (
        ["rostra_datacenter_up,datacenter=west 0; rostra_datacenter_up,datacenter=west,instance=b 1"],
        ["rostra_datacenter_up,datacenter=west 1", "rostra_datacenter_up,datacenter=west 1x39 0"],
    ),
    "RostraNoLeader": (
        ["up 1; consul_server_isLeader 0", "up 0", "up 1; consul_server_isLeader,job=rostra-dc2 1"],
        [f"up 1; {LEADS}; consul_server_isLeader,instance=b 0"],
    ),
    "RostraNoServerMayFail": (
        ["consul_autopilot_failure_tolerance 0"],
        ["consul_autopilot_failure_tolerance 1; consul_autopilot_failure_tolerance,instance=b NaN"],
    ),
    "RostraServersMissing": ([f"{MISSING} 1"], [f"{MISSING} 0; {MISSING},instance=b NaN", f"{MISSING} 0x36 1 1 1 1"]),
    "RostraServerUnhealthy": (
        [f"{LEADS}; consul_autopilot_healthy 0", f"{LEADS}; consul_autopilot_healthy NaN", LEADS],
        [f"{LEADS}; consul_autopilot_healthy,process=catalog 1; consul_autopilot_healthy,instance=b NaN"],
    ),
    "RostraLeaderChanges": (
        ["consul_server_isLeader 1x35 0 1 0 1 1; consul_server_isLeader,instance=b 0x35 1 0 1 0 0"],
        ["consul_server_isLeader 1x35 0 1 0 0 0; consul_server_isLeader,instance=b 0x35 1 0 1 1 1"],
    ),
    "RostraMembersFailed": (
        ["rostra_gossip_failed,group=serf_lan 1"],
        ["rostra_gossip_failed,group=serf_lan 0; rostra_gossip_failed,group=serf_wan 1"],
    ),
    "RostraServiceDown": (
        [
            web(critical=1),
            web(critical=1, maintenance=2),
            f"{web(critical=1)}; {web('b', passing=1)}; {web('a,service=other', passing=1)}",
            f"{web(passing=1, gone=True)}; {OMITTED} 0; {OMITTED},instance=b NaN",
            f"{web(critical=1, gone=True)}; {OMITTED} 0",
        ],
        [
            f"{web(passing=1, critical=3)}; {OMITTED} 0",
            web(warning=1, critical=1),
            f"{web(maintenance=2)}; {OMITTED} 0",
            f"{web(maintenance=1, gone=True)}; {OMITTED} 0",
            f"{web(passing=1, gone=True)}; {OMITTED} NaN",
            f"{web(passing=1, gone=True)}; {OMITTED} 1",
            f"{web(passing=1, gone=True)}; {web('b', passing=1)}; {OMITTED},instance=b 0",
            f"rostra_service_instances,service=web,status=maintenance 0x20 stale; {OMITTED} 0",
        ],
    ),
    "RostraServicesUnknown": ([f"{OMITTED} NaN", f"{OMITTED} 3"], [f"{OMITTED} 0; {OMITTED},instance=b NaN", "up 1"]),
    "RostraChecksCritical": (
        [f"{CHECKS},status=critical 1; {CHECKS},status=critical,instance=b NaN"],
        [f"{CHECKS},status=critical 0; {CHECKS},status=passing 5; {CHECKS},status=maintenance 2"],
    ),
    "RostraChecksNotRun": (
        ["rostra_catalog_unrun_checks_count 2; rostra_catalog_unrun_checks_count,instance=b NaN"],
        ["rostra_catalog_unrun_checks_count 0; rostra_catalog_unrun_checks_count,instance=b NaN"],
    ),
    "RostraNoGatewayReplica": (
        ["rostra_catalog_agentless_gateway_connected 0; rostra_catalog_agentless_gateway_connected,instance=b NaN"],
        ["rostra_catalog_agentless_gateway_connected 1; rostra_catalog_agentless_gateway_connected,instance=b NaN"],
    ),
    "RostraAgentlessLimitReached": (["rostra_catalog_agentless_limit_reached 1"], ["rostra_catalog_agentless_limit_reached 0"]),
    "RostraHeartbeatsLate": ([f"{SLOWED} 0+48"], [f"{SLOWED} 900", f"{SLOWED} 0x37 15 15 15"]),
    "RostraAgentlessExpiries": (
        [f"{EXPIRED} 0+30; {INSTANCES} 1000"],
        [f"{EXPIRED} 0+10; {INSTANCES} 1000", f"{EXPIRED} 0+1; {INSTANCES} 3"],
    ),
    "RostraRegistrationsRefused": (["rostra_local_refused_entries 1"], ["rostra_local_refused_entries 0"]),
    "RostraCertificateEndsSoon": ([f"{SOON} 1"], [f"{SOON} 0; {LEFT} 130000"]),
    "RostraCertificateEnds": (
        [f"{SOON} 1; {LEFT} 40000", f"{SOON} 1; {LEFT} -5", f"{LEFT} 40000"],
        [f"{SOON} 1; {LEFT} 60000", f"{SOON} 0; {LEFT} 3000"],
    ),
    "RostraNoBackup": (["up 1", "up 1; rostra_backup_interval_seconds 3600"], [f"up 1; {LAST_BACKUP},instance=b 1"]),
    "RostraBackupOld": (
        [f"rostra_backup_interval_seconds 600; {LAST_BACKUP} 1"],
        [f"rostra_backup_interval_seconds 600; {LAST_BACKUP} 1; {LAST_BACKUP},instance=b 0+60"],
    ),
    "RostraBackupOutdated": (
        ["rostra_backup_lag_seconds 0+60"],
        ["rostra_backup_lag_seconds 300", "rostra_backup_lag_seconds 0+60; rostra_backup_lag_seconds,instance=b 0"],
    ),
    "RostraDiskLow": ([f"{DISK} 9", f"{DISK} NaN"], [f"{DISK} 11"]),
    "RostraEtcdUnreachable": (["rostra_etcd_answer_age_seconds 0+60"], ["rostra_etcd_answer_age_seconds 9"]),
    "RostraEtcdSpaceLow": ([f"{ETCD} 81"], [f"{ETCD} 79"]),
    "RostraEtcdSpaceUnknown": ([f"{ANSWERING} 3"], [f"{ANSWERING} 3; {ETCD} 1", "up 1"]),
    "RostraWritesSlow": (
        ["consul_kvs_apply,quantile=0.9 600; consul_txn_apply,quantile=0.9 NaN", "consul_catalog_register,quantile=0.9 600"],
        ["consul_kvs_apply,quantile=0.9 20; consul_kvs_apply,quantile=0.99 600; consul_txn_apply,quantile=0.9 NaN"],
    ),
    "RostraOverloaded": ([f"{LAG} 0+20"], [f"{LAG} 0+1"]),
    "RostraRequestsFail": ([f"{REQUESTS} 0+10"], [f"{REQUESTS} 0+1", "consul_client_rpc 7; consul_client_rpc_failed 7"]),
    "RostraDnsFails": ([f"{DNS}SERVFAIL 0+10"], [f"{DNS}SERVFAIL 0+1", f"{DNS}NXDOMAIN 0+100"]),
    "RostraInternalErrors": (
        [f"{FAILURES}INTERNAL 0+1", f"{FAILURES}INTERNAL _x38 1 1 1", "rostra_dns_errors_total 0+1"],
        [f"{FAILURES}INTERNAL 1; {FAILURES}NOT_FOUND 0+1; rostra_dns_errors_total 1"],
    ),
    "RostraAuditLinesLost": (["rostra_audit_lost_lines_total 0+1"], ["rostra_audit_lost_lines_total 3"]),
}
"""By alert, the cases in which it fires after ``MINUTES``, and those in which it is quiet. A case is a list of series with a value for
each minute: ``NAME,LABEL=VALUE VALUES; …``. A single value lasts, and ``0+5`` grows by 5 each minute."""


def series(text: str) -> dict[str, str]:
    head, values = text.split(" ", 1)
    name, *pairs = head.split(",")
    labels = {"job": "rostra-dc1", "instance": "a"} | dict(pair.split("=") for pair in pairs)
    if " " not in values:
        values = f"{values}x{MINUTES}" if "+" in values else " ".join([values] * (MINUTES + 1))
    return {"series": name + "{" + ",".join(f'{key}="{value}"' for key, value in labels.items()) + "}", "values": values}


def promtool_case(alert: str, case: str, *, fires: bool) -> dict[str, Any]:
    query = f'count(ALERTS{{alertname="{alert}", alertstate="firing"}})'
    expected = [{"labels": "{}", "value": 1}] if fires else []
    return {
        "name": f"{alert}: {case}",
        "interval": "1m",
        "input_series": [series(each) for each in case.split("; ") if each],
        "promql_expr_test": [{"expr": query, "eval_time": f"{MINUTES}m", "exp_samples": expected}],
    }


def promtool(*words: str | Path) -> None:
    done = subprocess.run(["promtool", *words], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.interop("promtool")
def test_each_alert_fires_and_is_quiet(tmp_path: Path) -> None:
    """Each rule gets a file of its own, because promtool evaluates all rules for each case."""
    assert [alert for alert, (firing, quiet) in CASES.items() if firing and quiet] == list(RULES)
    promtool("check", "rules", "--lint-fatal", ALERTS)
    for alert, (firing, quiet) in CASES.items():
        tests = [promtool_case(alert, case, fires=case in firing) for case in (*firing, *quiet)]
        (tmp_path / f"{alert}.rules").write_text(yaml.safe_dump({"groups": [{"name": alert, "rules": [RULES[alert]]}]}))
        (tmp_path / f"{alert}.tests").write_text(yaml.safe_dump({"rule_files": [f"{alert}.rules"], "tests": tests}))
    promtool("test", "rules", *tmp_path.glob("*.tests"))


def test_each_alert_links_to_its_paragraph_and_each_paragraph_has_an_alert() -> None:
    assert re.findall(r"(?m)^### (Rostra\w+)\n\n[^#\n]", (ROOT / GUIDE).read_text()) == list(RULES)
    for alert, rule in RULES.items():
        assert rule["annotations"]["runbook"] == f"{GUIDE}#{alert.lower()}"
        assert rule["labels"]["severity"] in ("critical", "warning")
