"""Files are checked when they are read: each problem names key and file."""

import logging
import shutil
import ssl
from datetime import timedelta
from types import SimpleNamespace

import msgspec
import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat, load_pem_private_key

from rostra.agent.tls.authority import has_issued
from rostra.agent.tls.certificates import Certificates, ProcessCertificates
from rostra.agent.tls.material import read_material, utc_now
from rostra.config.settings import TlsSettings
from rostra.errors import ConfigError

from .pki import Pki, for_servers_only, only


def problems(settings: TlsSettings, section: str = "tls.internal_rpc") -> tuple[str, ...]:
    with pytest.raises(ConfigError) as caught:
        read_material(section, settings, utc_now())
    return caught.value.problems


def test_what_was_checked_is_what_is_used(pki: Pki) -> None:
    material = read_material("tls.internal_rpc", pki.settings(), utc_now())
    assert material.authorities == pki.ca_file.read_bytes()
    assert material.chain == (pki.directory / "server.pem").read_bytes()
    assert material.key == (pki.directory / "server-key.pem").read_bytes()
    assert timedelta(days=4) < material.lifetimes[0].expires_at - utc_now() < timedelta(days=6)


def test_a_key_never_shows_in_what_is_printed(pki: Pki) -> None:
    assert b"PRIVATE" not in repr(read_material("tls.https", pki.settings(), utc_now())).encode()


def test_every_file_that_is_missing_is_named_with_its_key(pki: Pki) -> None:
    shutil.rmtree(pki.directory)
    assert problems(pki.settings()) == tuple(
        f"tls.internal_rpc.{key} {pki.directory}/{name}: no such file or directory"
        for key, name in (("ca_file", "ca.pem"), ("cert_file", "server.pem"), ("key_file", "server-key.pem"))
    )


@pytest.mark.parametrize("mode", [0o644, 0o604, 0o602, 0o601])
def test_a_key_that_everybody_may_use_is_taken_with_a_warning(pki: Pki, mode: int, caplog: pytest.LogCaptureFixture) -> None:
    key = pki.directory / "server-key.pem"
    key.chmod(mode)
    with caplog.at_level(logging.WARNING, "rostra"):
        ProcessCertificates(only("internal_rpc", pki.settings())).warn()
    found = vars(next(record for record in caplog.records if "private key" in record.message))
    assert (found["key"], found["file"], found["mode"]) == ("tls.internal_rpc.key_file", str(key), f"{mode:04o}")
    assert found["advice"] == f"chmod 600 {key}; for a Kubernetes Secret: defaultMode: 0440"


@pytest.mark.parametrize("mode", [0o600, 0o440, 0o640])
def test_a_key_may_be_shared_with_a_group(pki: Pki, mode: int, caplog: pytest.LogCaptureFixture) -> None:
    (pki.directory / "server-key.pem").chmod(mode)
    with caplog.at_level(logging.WARNING, "rostra"):
        ProcessCertificates(only("internal_rpc", pki.settings())).warn()
    assert "private key" not in caplog.text


def test_a_key_of_another_certificate_is_refused(pki: Pki) -> None:
    (pki.directory / "server.pem").write_bytes(pki.make("other").certificate)
    (problem,) = problems(pki.settings())
    assert problem.startswith(f"tls.internal_rpc.key_file {pki.directory}/server-key.pem: does not match tls.internal_rpc.cert_file")


def test_an_expired_certificate_is_refused(pki: Pki) -> None:
    pki.make(ago_days=9, days=2)
    (problem,) = problems(pki.settings())
    assert problem.startswith(f"tls.internal_rpc.cert_file {pki.directory}/server.pem: expired on 20")


def test_a_certificate_of_the_future_is_refused(pki: Pki) -> None:
    pki.make(ago_days=-3)
    (problem,) = problems(pki.settings())
    assert "is not valid before 20" in problem


def test_a_certificate_that_no_other_agent_would_take_is_refused(pki: Pki, stranger: Pki) -> None:
    (problem,) = problems(pki.settings(ca_file=stranger.ca_file))
    assert problem.endswith("server.pem: is not signed by a CA that this agent trusts: other agents would reject it")


def test_for_https_any_authority_will_do(pki: Pki, stranger: Pki) -> None:
    read_material("tls.https", pki.settings(ca_file=stranger.ca_file), utc_now())


@pytest.mark.parametrize(("name", "key", "what"), [("ca.pem", "ca_file", "certificate"), ("server.pem", "cert_file", "certificate"),
                                                   ("server-key.pem", "key_file", "private key")])  # fmt: skip
def test_a_file_with_something_else_in_it_is_refused(pki: Pki, name: str, key: str, what: str) -> None:
    (pki.directory / name).write_text("no PEM\n")
    assert problems(pki.settings()) == (f"tls.internal_rpc.{key} {pki.directory}/{name}: contains no PEM-encoded {what}",)


def test_a_key_with_a_password_is_refused(pki: Pki) -> None:
    path = pki.directory / "server-key.pem"
    key = load_pem_private_key(path.read_bytes(), None)
    path.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"secret")))
    assert problems(pki.settings()) == (f"tls.internal_rpc.key_file {path}: is encrypted; password-protected keys are not supported",)


def test_a_ca_whose_key_cannot_sign_has_issued_nothing(pki):
    real, leaf = (x509.load_pem_x509_certificate(file.read_bytes()) for file in (pki.ca_file, pki.directory / "server.pem"))
    public_key = X25519PrivateKey.generate().public_key()
    builder = x509.CertificateBuilder(real.issuer, real.subject, public_key, 1, real.not_valid_before_utc, real.not_valid_after_utc)
    odd = builder.sign(load_pem_private_key(pki.authority.key, None), SHA256())
    assert (has_issued(real, leaf), has_issued(odd, leaf)) == (True, False)


def test_a_ca_on_an_unsupported_curve_is_named(pki):
    p256, unknown = bytes.fromhex("2a8648ce3d030107"), bytes.fromhex("2a811ccf5501822d")  # the second is SM2
    data = ssl.PEM_cert_to_DER_cert(pki.ca_file.read_text())
    pki.ca_file.write_text(ssl.DER_cert_to_PEM_cert(data.replace(p256, unknown)))
    [problem] = problems(pki.settings())
    assert "server.pem: cannot be verified against its CA: Curve" in problem


def test_a_changed_library_is_not_an_untrusted_certificate(pki):
    changed = SimpleNamespace(verify_directly_issued_by=lambda: None)
    with pytest.raises(TypeError, match="positional argument"):
        has_issued(x509.load_pem_x509_certificate(pki.ca_file.read_bytes()), changed)


def test_a_directory_of_authorities_counts_whole(pki: Pki, stranger: Pki) -> None:
    directory = pki.directory / "authorities"
    directory.mkdir()
    shutil.copy(stranger.ca_file, directory / "a.pem")
    shutil.copy(pki.ca_file, directory / "b.pem")
    settings = msgspec.structs.replace(pki.settings(), ca_file="", ca_path=str(directory))
    assert read_material("tls.internal_rpc", settings, utc_now()).authorities.count(b"BEGIN") == 2


def test_an_empty_directory_of_authorities_is_refused(pki: Pki) -> None:
    (pki.directory / "none").mkdir()
    settings = msgspec.structs.replace(pki.settings(), ca_file="", ca_path=str(pki.directory / "none"))
    assert problems(settings) == (f"tls.internal_rpc.ca_path {pki.directory}/none: the directory contains no files",)


def test_a_reload_that_fails_changes_nothing(pki: Pki) -> None:
    certificates = ProcessCertificates(only("internal_rpc", pki.settings()))
    notifications: list[None] = []
    certificates.when_changed.append(lambda: notifications.append(None))
    before = [each.material for each in certificates.all]
    pki.make()
    (pki.directory / "server-key.pem").write_text("half written")
    with pytest.raises(ConfigError):
        certificates.prepare()()
    assert [each.material for each in certificates.all] == before
    assert notifications == []


def test_a_reload_says_what_changed(pki: Pki) -> None:
    certificates = ProcessCertificates(only("internal_rpc", pki.settings()))
    notifications: list[None] = []
    certificates.when_changed.append(lambda: notifications.append(None))
    assert certificates.prepare()() == []
    assert notifications == []
    pki.make()
    assert certificates.prepare()() == ["tls.internal_rpc"]
    assert notifications == [None]


def test_a_certificate_that_ends_soon_has_a_note(pki: Pki) -> None:
    notes = ProcessCertificates(only("internal_rpc", pki.settings())).notes
    assert ("certificate expires soon", "tls.internal_rpc.cert_file") in [(event, fields["key"]) for event, fields in notes]


@pytest.mark.parametrize("verify_incoming", [True, False])
def test_a_certificate_only_for_servers_is_named_if_agents_ask_for_certificates(verify_incoming: bool, pki: Pki) -> None:
    (pki.directory / "ca-key.pem").write_bytes(pki.authority.key)
    for_servers_only(pki.directory / "server.pem", pki.directory / "ca-key.pem")
    notes = Certificates("tls.internal_rpc", pki.settings(verify_incoming=verify_incoming)).notes
    assert ["clientAuth" in event and "verify_incoming = false" in fields["advice"] for event, fields in notes] == [True] * verify_incoming


@pytest.mark.filterwarnings("error")
def test_an_old_authority_with_the_serial_number_0_causes_no_warning_of_python(pki: Pki, stranger: Pki) -> None:
    (stranger.directory / "ca-key.pem").write_bytes(stranger.authority.key)
    for_servers_only(stranger.ca_file, stranger.directory / "ca-key.pem")  # now its serial number is 1
    data = ssl.PEM_cert_to_DER_cert(stranger.ca_file.read_text())
    version = bytes.fromhex("a003020102")
    old = ssl.DER_cert_to_PEM_cert(data.replace(version + b"\x02\x01\x01", version + b"\x02\x01\x00"))
    assert old != stranger.ca_file.read_text()
    pki.ca_file.write_text(old + pki.ca_file.read_text())
    assert old.encode() in Certificates("tls.internal_rpc", pki.settings()).material.authorities
