"""Which records of gRPC's trace are logged, and how often. tests/process/tls/test_refused_handshakes.py checks their real format."""

import pytest

from rostra.common.listener.failed_handshakes import MAX_LINES, report
from rostra.common.log_limit import INTERVAL_S, LogLimit

TLS = "UNKNOWN: Ssl handshake failed (TSI_PROTOCOL_FAILURE): SSL_ERROR_SSL: error:100000c0:SSL routines:OPENSSL_internal:"


def record(error=f"{TLS}WRONG_VERSION_NUMBER: OK", peer="ipv4:10.0.0.4", credentials="server_credentials"):
    return (
        f"CallNextHandshakerLocked: error={error}\n shutdown=false index=2, args={{endpoint=0x1, args={{"
        f"grpc.internal.endpoint_local_address=ipv4:10.0.0.1:8513, grpc.internal.endpoint_peer_address={peer}:46460, "
        f"grpc.internal.security_connector=0x2, grpc.internal.{credentials}=0x3}}"
    )


@pytest.mark.parametrize(
    ("text", "logged"),
    [
        (record(peer="ipv6:%5Bfd00::4%5D"), [(8513, "fd00::4", "the client does not use TLS")]),
        (record(f"{TLS}NO_SHARED_CIPHER: OK"), [(8513, "10.0.0.4", "TLS error NO_SHARED_CIPHER")]),
        (record("UNAVAILABLE: Handshake read failed (Socket closed)"), []),
        (record(credentials="channel_credentials"), []),
    ],
    ids=["IPv6", "another error", "a TCP probe", "an outgoing connection"],
)
def test_only_tls_errors_at_a_listener_are_logged(caplog, text, logged):
    report(text, LogLimit(MAX_LINES), 0.0)
    assert [(each.port, each.peer, each.reason) for each in caplog.records] == logged


def test_many_peers_cause_a_bounded_number_of_lines_in_each_interval(caplog):
    limit = LogLimit(MAX_LINES)
    for now in (0.0, 1.0, INTERVAL_S + 1):
        for number in range(100):
            report(record(peer=f"ipv4:10.0.1.{number}"), limit, now)
    assert len(caplog.records) == 2 * MAX_LINES
