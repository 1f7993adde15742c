"""Builds what sends the metrics of the process."""

from __future__ import annotations

import socket

from msgspec.structs import replace

from rostra.agent.assembly import Assembly
from rostra.agent.config import Settings
from rostra.common.telemetry.consul_names import set_prefix
from rostra.common.telemetry.disk import show_disk


def build_telemetry(assembly: Assembly) -> None:
    """Must be called first: the sender of metrics then stops last, and sends all that the roles have counted."""
    telemetry, process = assembly.settings.telemetry, assembly.settings.roles.run[0]
    set_prefix(telemetry.metrics_prefix)
    if folder := assembly.settings.server.data_dir:
        show_disk(folder)
    if not (telemetry.statsd_address or telemetry.dogstatsd_addr):
        return
    from rostra.common.telemetry.statsd import Statsd, StatsdSettings

    sender = Statsd(
        StatsdSettings(
            statsd_address=telemetry.statsd_address,
            dogstatsd_address=telemetry.dogstatsd_addr,
            tags=telemetry.dogstatsd_tags,
            prefix=telemetry.metrics_prefix,
            hostname="" if telemetry.disable_hostname else socket.gethostname(),
            process="" if process == "gossip" else process,
        )
    )

    def set_filter(new: Settings) -> None:
        sender.settings = replace(sender.settings, prefix_filter=new.telemetry.prefix_filter, filter_default=new.telemetry.filter_default)

    set_filter(assembly.settings)
    assembly.control.reload_telemetry = set_filter
    assembly.parts.append(sender)
