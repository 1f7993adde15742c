"""Holds the current certificates, keys and CAs ("authorities") of every listener of a process.

A reload reads the files again. New handshakes then use the new files, and existing connections stay open.
"""

import logging
from collections.abc import Callable, Sequence
from datetime import datetime

from rostra.agent.tls.lifetimes import Lifetime, expiring_soon
from rostra.agent.tls.material import INTERNAL_RPC_SECTION, Material, read_material, utc_now
from rostra.common.files.disk_threads import on_disk
from rostra.config.settings import Tls, TlsSettings
from rostra.errors import ConfigError

log = logging.getLogger("rostra.agent")


class Certificates:
    """The certificates of one listener. ``material`` holds their PEM data. It is replaced, never modified, because threads of gRPC may read
    it."""

    def __init__(self, section: str, settings: TlsSettings, clock: Callable[[], datetime] = utc_now) -> None:
        self.section = section
        self.settings = settings
        self._clock = clock
        self.checks: list[Callable[[Material], object]] = []
        """Validators that raise ``ConfigError`` if a listener cannot use the new files. OpenSSL rejects some files that gRPC accepts."""
        self.material = self.read()

    def read(self) -> Material:
        """Reads the files. Raises ``ConfigError``."""
        material = read_material(self.section, self.settings, self._clock())
        for check in self.checks:
            check(material)
        return material

    @property
    def notes(self) -> Sequence[tuple[str, dict[str, str]]]:
        """Problems that need action by an operator, each as a log event with its fields."""
        found = []
        if mode := self.material.open_mode:
            file = self.settings.key_file
            advice = f"chmod 600 {file}; for a Kubernetes Secret: defaultMode: 0440"
            fields = {"key": f"{self.section}.key_file", "file": file, "mode": f"{mode:04o}", "advice": advice}
            found.append(("everybody on this machine can use the private key", fields))
        if self.section == INTERNAL_RPC_SECTION and self.settings.verify_incoming and not self.material.is_for_clients:
            advice = "issue it with the key usages serverAuth and clientAuth, or set tls.internal_rpc.verify_incoming = false on all agents"
            fields = {"key": f"{self.section}.cert_file", "file": self.settings.cert_file, "advice": advice}
            found.append(
                ("certificate lacks the clientAuth key usage: servers that require client certificates will reject this agent", fields)
            )
        return found


class ProcessCertificates:
    """The certificates of all listeners of a process; None for a listener without TLS. ``internal_rpc`` may have only CAs."""

    def __init__(self, settings: Tls, clock: Callable[[], datetime] = utc_now) -> None:
        """Raises ``ConfigError`` with the problems of every section."""
        self._clock = clock
        problems: list[str] = []

        def opened(section: str, of_section: TlsSettings) -> Certificates | None:
            is_used = of_section.is_on or (section == INTERNAL_RPC_SECTION and of_section.has_authority)
            try:
                return Certificates(section, of_section, clock) if is_used else None
            except ConfigError as error:
                problems.extend(error.problems)
                return None

        self.https = opened("tls.https", settings.https)
        self.grpc = opened("tls.grpc", settings.grpc)
        self.internal_rpc = opened(INTERNAL_RPC_SECTION, settings.internal_rpc)
        if problems:
            raise ConfigError(problems)
        self.when_changed: list[Callable[[], None]] = []
        """Callbacks that run after a certificate has changed."""

    @property
    def all(self) -> Sequence[Certificates]:
        return [each for each in (self.https, self.grpc, self.internal_rpc) if each is not None]

    @property
    def lifetimes(self) -> Sequence[Lifetime]:
        """The lifetimes of all certificates and CAs."""
        return [lifetime for each in self.all for lifetime in each.material.lifetimes]

    @property
    def notes(self) -> Sequence[tuple[str, dict[str, str]]]:
        """The problems of all listeners that need action by an operator, as log events with their fields, and one for each certificate that
        expires soon."""
        now = self._clock()
        soon = [
            (f"certificate {'expires soon' if each.expires_at > now else 'has expired'}", fields)
            for each, fields in expiring_soon(self.lifetimes, now)
        ]
        return [*(note for each in self.all for note in each.notes), *soon]

    def warn(self) -> None:
        """Logs the notes of the listeners, once at the start and once for each reload. ``ExpiryWatch`` logs upcoming expiries."""
        for each in self.all:
            for event, fields in each.notes:
                log.warning(event, extra=fields)

    def prepare(self) -> Callable[[], Sequence[str]]:
        """Reads the files. Returns a function that applies them and returns the sections that changed. Raises ``ConfigError``."""
        problems: list[str] = []
        found: list[tuple[Certificates, Material]] = []
        for each in self.all:
            try:
                found.append((each, each.read()))
            except ConfigError as error:
                problems.extend(error.problems)
        if problems:
            raise ConfigError(problems)
        return lambda: self._apply(found)

    async def follow(self) -> None:
        """Rereads only the sections whose files the agent writes itself, for example after a renewal. Raises ``ConfigError``."""
        found = [(each, await on_disk(each.read)) for each in self.all if each.settings.renews_itself or each.settings.client_authorities]
        if any(material != each.material for each, material in found):
            self._apply(found)

    def _apply(self, found: Sequence[tuple[Certificates, Material]]) -> Sequence[str]:
        changed = [(each, material) for each, material in found if material != each.material]
        for each, material in changed:
            each.material = material
        self.warn()
        for notify in self.when_changed if changed else ():
            notify()
        return [each.section for each, _ in changed]
