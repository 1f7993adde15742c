"""The ports for programs on an admitted node."""

from pathlib import Path

from .admitted_node import Load, admitted


def test_each_port_that_asks_for_tls_follows_the_nodes_certificate(loaded: Load, tmp_path: Path) -> None:
    for flags, sections in (
        ((), []),
        (("-https-port=8501",), ["https"]),
        (("-dns-tls-port=853",), ["https"]),
        (("-hcl=tls { grpc { use_auto_cert = true } }",), ["grpc"]),
        (("-https-port=8501", "-http-port=-1"), ["https", "grpc"]),
    ):
        tls = loaded(admitted(tmp_path), *flags).settings.tls
        found = {name: getattr(tls, name) for name in ("https", "grpc")}
        own = [name for name, each in found.items() if each.renews_itself and each.cert_file == tls.internal_rpc.cert_file]
        assert own == sections == [name for name, each in found.items() if each.is_on]


def test_a_configured_certificate_stays(loaded: Load, tmp_path: Path) -> None:
    https = loaded(admitted(tmp_path), "-https-port=8501", '-hcl=tls { https { cert_file = "c" key_file = "k" } }').settings.tls.https
    assert (https.cert_file, https.renews_itself) == ("c", False)


def test_https_for_other_machines_leaves_the_plain_ports_on_loopback(loaded: Load, tmp_path: Path) -> None:
    found = loaded(admitted(tmp_path), "-https-bind=0.0.0.0", "-https-port=8501")
    addresses = found.settings.addresses
    assert (addresses.https, {*addresses.http, *addresses.grpc, *addresses.dns}, found.warnings) == (("0.0.0.0",), {"127.0.0.1"}, ())


def test_the_warning_for_plain_ports_names_the_tokens(loaded: Load, tmp_path: Path) -> None:
    warnings = loaded(admitted(tmp_path), "-client=0.0.0.0").warnings
    assert [each.endswith("anyone who can read its traffic can obtain the tokens that clients send") for each in warnings] == [True, True]
