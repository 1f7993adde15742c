# Alert rules for Prometheus. They cover every job whose name starts with "rostra": one job for each datacenter.
# docs/guides/operate/monitoring.md has the scrape configuration, and what to do about each alert.
groups:
  - name: rostra
    rules:
      - alert: RostraNotScraped
        expr: absent(up{job=~"rostra.*"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus has no target in a job whose name starts with rostra."
          runbook: docs/guides/operate/monitoring.md#rostranotscraped

      - alert: RostraAgentDown
        expr: up{job=~"rostra.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          runbook: docs/guides/operate/monitoring.md#rostraagentdown

      - alert: RostraProcessDown
        expr: consul_role_up{job=~"rostra.*"} != 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The role {{ $labels.role }} of {{ $labels.instance }} is not responding, or its state is unknown."
          runbook: docs/guides/operate/monitoring.md#rostraprocessdown

      - alert: RostraRoleNotReady
        expr: rostra_role_ready{job=~"rostra.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The role {{ $labels.role }} of {{ $labels.instance }} is not ready."
          runbook: docs/guides/operate/monitoring.md#rostrarolenotready

      - alert: RostraTrouble
        expr: max by (job, instance, kind) (rostra_trouble{job=~"rostra.*", kind!~"unsynced|stale_views|port_closed|unreachable|consensus_link|catalog_link|name_taken|no_member|lost_cluster|new_cluster|other_cluster|wrong_service|log_lost|log_diverged|address_lost|not_applying|etcd_full|etcd_refuses|etcd_restored|etcd_silent|cut_off|copies_stale"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.kind }}. Run rostra status on that node."
          runbook: docs/guides/operate/monitoring.md#rostratrouble

      - alert: RostraCriticalTrouble
        expr: max by (job, instance, kind) (rostra_trouble{job=~"rostra.*", kind=~"unsynced|stale_views|port_closed|unreachable|consensus_link|catalog_link|name_taken|no_member|lost_cluster|new_cluster|other_cluster|wrong_service|log_lost|log_diverged|address_lost|not_applying|etcd_full|etcd_refuses|etcd_restored|etcd_silent|cut_off|copies_stale"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.kind }}. Run rostra status on that node."
          runbook: docs/guides/operate/monitoring.md#rostracriticaltrouble

      - alert: RostraDatacenterUnreachable
        expr: min by (job, datacenter) (rostra_datacenter_up{job=~"rostra.*"}) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A server of {{ $labels.job }} cannot use datacenter {{ $labels.datacenter }}."
          runbook: docs/guides/operate/monitoring.md#rostradatacenterunreachable

      - alert: RostraNoLeader
        expr: |
          count by (job) (up{job=~"rostra.*"})
          unless on (job) consul_server_isLeader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No server of {{ $labels.job }} reports being the leader."
          runbook: docs/guides/operate/monitoring.md#rostranoleader

      - alert: RostraNoServerMayFail
        expr: consul_autopilot_failure_tolerance{job=~"rostra.*"} < 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} becomes unavailable if one more server fails."
          runbook: docs/guides/operate/monitoring.md#rostranoservermayfail

      - alert: RostraServersMissing
        expr: rostra_autopilot_missing_voters_count{job=~"rostra.*"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has fewer servers than expected. Missing: {{ $value }}."
          runbook: docs/guides/operate/monitoring.md#rostraserversmissing

      - alert: RostraServerUnhealthy
        expr: |
          max by (job) (consul_server_isLeader{job=~"rostra.*"}) == 1
          unless on (job) consul_autopilot_healthy == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A server of {{ $labels.job }} is unhealthy, or the health of the servers is unknown."
          runbook: docs/guides/operate/monitoring.md#rostraserverunhealthy

      - alert: RostraLeaderChanges
        expr: sum by (job) (changes(consul_server_isLeader{job=~"rostra.*"}[30m])) > 6
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} has changed more than three times in 30 minutes."
          runbook: docs/guides/operate/monitoring.md#rostraleaderchanges

      - alert: RostraMembersFailed
        expr: max by (job) (rostra_gossip_failed{job=~"rostra.*", group="serf_lan"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has failed members: {{ $value }}."
          runbook: docs/guides/operate/monitoring.md#rostramembersfailed

      - alert: RostraServiceDown
        expr: |
          max by (job, service) (
            rostra_service_instances{job=~"rostra.*", status="critical"} > 0
            unless on (job, instance, service) rostra_service_instances{job=~"rostra.*", status=~"passing|warning"} > 0
          )
          # A service whose last instance was deregistered has no series. Its absence counts only in a complete list.
          or (
            max by (job, service) (last_over_time(rostra_service_instances{job=~"rostra.*", status="maintenance"}[15m])) == 0
            unless on (job, service) rostra_service_instances{job=~"rostra.*", status="maintenance"}
            and on (job) rostra_services_omitted == 0
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The service {{ $labels.service }} in {{ $labels.job }} has no healthy instance."
          runbook: docs/guides/operate/monitoring.md#rostraservicedown

      - alert: RostraServicesUnknown
        expr: |
          count by (job) (rostra_services_omitted{job=~"rostra.*"})
          unless on (job) rostra_services_omitted == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus does not get the health of every service in {{ $labels.job }}."
          runbook: docs/guides/operate/monitoring.md#rostraservicesunknown

      - alert: RostraChecksCritical
        expr: max by (job) (rostra_catalog_checks_by_status_count{job=~"rostra.*", status="critical"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has critical checks: {{ $value }}."
          runbook: docs/guides/operate/monitoring.md#rostracheckscritical

      - alert: RostraChecksNotRun
        expr: max by (job) (rostra_catalog_unrun_checks_count{job=~"rostra.*"} > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} checks in {{ $labels.job }} are not run by any agent. Run rostra status."
          runbook: docs/guides/operate/monitoring.md#rostrachecksnotrun

      - alert: RostraNoGatewayReplica
        expr: max by (job) (rostra_catalog_agentless_gateway_connected{job=~"rostra.*"} == 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has agentless instances, but no gateway replica is connected."
          runbook: docs/guides/operate/monitoring.md#rostranogatewayreplica

      - alert: RostraAgentlessLimitReached
        expr: max by (job) (rostra_catalog_agentless_limit_reached{job=~"rostra.*"} > 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} is rejecting new agentless instances. Run rostra status."
          runbook: docs/guides/operate/monitoring.md#rostraagentlesslimitreached

      - alert: RostraHeartbeatsLate
        expr: sum by (job) (rate(rostra_catalog_agentless_slowed_seconds_total{job=~"rostra.*"}[5m])) > 0.1
        labels: {severity: warning}
        annotations:
          summary: "Heartbeats reach the leader of {{ $labels.job }} late, so dead instances expire late. Run rostra status."
          runbook: docs/guides/operate/monitoring.md#rostraheartbeatslate

      - alert: RostraAgentlessExpiries
        expr: >-
          sum by (job) (increase(rostra_catalog_agentless_expired_checks_total{job=~"rostra.*"}[5m]))
          >= clamp_min(0.1 * max by (job) (rostra_catalog_agentless_instances{job=~"rostra.*"}), 20)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} had at least one TTL expiry per ten agentless instances within five minutes."
          runbook: docs/guides/operate/monitoring.md#rostraagentlessexpiries

      - alert: RostraRegistrationsRefused
        expr: rostra_local_refused_entries{job=~"rostra.*"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The servers are rejecting service or check registrations from {{ $labels.instance }}."
          runbook: docs/guides/operate/monitoring.md#rostraregistrationsrefused

      - alert: RostraCertificateEndsSoon
        expr: max by (job, instance, key) (rostra_tls_certificate_ends_soon{job=~"rostra.*"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The certificate in {{ $labels.key }} of {{ $labels.instance }} expires soon."
          runbook: docs/guides/operate/monitoring.md#rostracertificateendssoon

      - alert: RostraCertificateEnds
        expr: |
          min by (job, instance, key) (
            rostra_tls_certificate_expiry_seconds{job=~"rostra.*"} < 12 * 3600
            unless rostra_tls_certificate_ends_soon == 0
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The certificate in {{ $labels.key }} of {{ $labels.instance }} expires within 12 hours, or has expired."
          runbook: docs/guides/operate/monitoring.md#rostracertificateends

      - alert: RostraNoBackup
        expr: |
          count by (job) (up{job=~"rostra.*"})
          unless on (job) rostra_backup_last_success_timestamp_seconds
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "No server of {{ $labels.job }} reports a scheduled backup."
          runbook: docs/guides/operate/monitoring.md#rostranobackup

      - alert: RostraBackupOld
        expr: |
          time() - max by (job) (rostra_backup_last_success_timestamp_seconds{job=~"rostra.*"})
          > 2 * max by (job) (rostra_backup_interval_seconds)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The newest backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old."
          runbook: docs/guides/operate/monitoring.md#rostrabackupold

      - alert: RostraBackupOutdated
        expr: min by (job) (rostra_backup_lag_seconds{job=~"rostra.*"}) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The backups of {{ $labels.job }} have been missing a change to members or secrets for {{ $value | humanizeDuration }}."
          runbook: docs/guides/operate/monitoring.md#rostrabackupoutdated

      - alert: RostraDiskLow
        expr: |
          min by (job, instance) (rostra_disk_free_bytes{job=~"rostra.*"} / rostra_disk_size_bytes)
          unless on (job, instance) rostra_disk_free_bytes / rostra_disk_size_bytes >= 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has less than 10 % free space, or its free space is unknown."
          runbook: docs/guides/operate/monitoring.md#rostradisklow

      - alert: RostraEtcdUnreachable
        expr: rostra_etcd_answer_age_seconds{job=~"rostra.*"} > 15
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No etcd member responds to {{ $labels.instance }}."
          runbook: docs/guides/operate/monitoring.md#rostraetcdunreachable

      - alert: RostraEtcdSpaceLow
        expr: max by (job) (rostra_etcd_database_bytes{job=~"rostra.*"} / rostra_etcd_database_quota_bytes) > 0.8
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The etcd cluster of {{ $labels.job }} has used {{ $value | humanizePercentage }} of its quota."
          runbook: docs/guides/operate/monitoring.md#rostraetcdspacelow

      - alert: RostraEtcdSpaceUnknown
        expr: |
          count by (job) (rostra_etcd_answering_members_count{job=~"rostra.*"} > 0)
          unless on (job) rostra_etcd_database_bytes
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The etcd cluster of {{ $labels.job }} does not report its database size."
          runbook: docs/guides/operate/monitoring.md#rostraetcdspaceunknown

      - alert: RostraWritesSlow
        expr: |
          max by (job, instance) (
            {__name__=~"consul_kvs_apply|consul_txn_apply|consul_catalog_register|consul_session_apply", job=~"rostra.*", quantile="0.9"}
          ) > 500
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "10 % of the writes on {{ $labels.instance }} take over 500 ms."
          runbook: docs/guides/operate/monitoring.md#rostrawritesslow

      - alert: RostraOverloaded
        expr: rate(rostra_loop_lag_seconds_sum{job=~"rostra.*"}[5m]) / rate(rostra_loop_lag_seconds_count[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A process of {{ $labels.instance }} has an event loop lag of over 100 ms."
          runbook: docs/guides/operate/monitoring.md#rostraoverloaded

      - alert: RostraRequestsFail
        expr: |
          sum by (job, instance) (rate(consul_client_rpc_failed{job=~"rostra.*"}[5m]))
          / sum by (job, instance) (rate(consul_client_rpc[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests from {{ $labels.instance }} to the servers fail."
          runbook: docs/guides/operate/monitoring.md#rostrarequestsfail

      - alert: RostraDnsFails
        expr: |
          sum by (job, instance) (rate(rostra_dns_answers_total{job=~"rostra.*", rcode="SERVFAIL"}[5m]))
          / sum by (job, instance) (rate(rostra_dns_answers_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the DNS responses from {{ $labels.instance }} are SERVFAIL."
          runbook: docs/guides/operate/monitoring.md#rostradnsfails

      - alert: RostraInternalErrors
        expr: |
          count by (job, instance) (
            increase(rostra_rpc_failures_total{job=~"rostra.*", code="INTERNAL"}[15m]) > 0
            # A series is created by its first error, which increase() does not see.
            or (rostra_rpc_failures_total{job=~"rostra.*", code="INTERNAL"} unless rostra_rpc_failures_total offset 15m)
            or increase(rostra_dns_errors_total{job=~"rostra.*"}[15m]) > 0
          )
        labels: {severity: warning}
        annotations:
          summary: "A gRPC call or a DNS query on {{ $labels.instance }} has failed with an internal error."
          runbook: docs/guides/operate/monitoring.md#rostrainternalerrors

      - alert: RostraAuditLinesLost
        expr: increase(rostra_audit_lost_lines_total{job=~"rostra.*"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The audit log of {{ $labels.instance }} has lost lines."
          runbook: docs/guides/operate/monitoring.md#rostraauditlineslost
