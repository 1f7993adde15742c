"""Reads the labels and environment variables of a container: Registrator's (https://gliderlabs.github.io/registrator/latest/user/services/)
and Traefik's (https://doc.traefik.io/traefik/routing/providers/docker/). Pure.

An image can set them, so they are a stranger's text. Each function raises ``BadRequest`` with the name of a wrong one.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from rostra.common.durations import parse_duration
from rostra.common.model.addresses import host_port
from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus
from rostra.errors import BadRequest
from rostra.local.sources.container_answers import Config

MAX_CHARACTERS: Final = 32 * 1024
MAX_SETTINGS: Final = 256
"""Limits of all settings of a container together. Each of its instances may repeat them."""
INTERVAL_S: Final = 10.0

_SCRIPTS: Final = frozenset({"CHECK_SCRIPT", "CHECK_CMD"})
_CHECKS: Final = frozenset(
    f"CHECK_{each}"
    for each in ("HTTP", "HTTPS", "TCP", "GRPC", "GRPC_USE_TLS", "TLS_SKIP_VERIFY", "TTL", "INTERVAL", "TIMEOUT", "INITIAL_STATUS")
)
_KNOWN: Final = frozenset({"NAME", "ID", "TAGS", "IGNORE", "CHECK_DEREGISTER_AFTER", *_CHECKS, *_SCRIPTS})
"""``CHECK_DEREGISTER_AFTER`` has no effect: an instance ends with its container."""
_SETTING: Final = re.compile(r"SERVICE_(?:([0-9]{1,5})_)?(.+)", re.DOTALL)
_TRAEFIK_PORT: Final = re.compile(r"traefik\.(http|tcp|udp)\.services\.([^.]+)\.loadbalancer\.server\.port", re.IGNORECASE)
_TRAEFIK_PART: Final = re.compile(r"traefik\.(http|tcp|udp)\.(services|routers)\.([^.]+)\.(.+)", re.IGNORECASE)
_BOOLS: Final = {"true": True, "1": True, "false": False, "0": False}

Port = tuple[int, str]
"""The number within the container, and the protocol."""


class Settings:
    """Registrator's settings. ``ports`` are the inner ports that they name."""

    def __init__(self, config: Config) -> None:
        variables = {key: value for key, _, value in (each.partition("=") for each in config.env or () if each.startswith("SERVICE_"))}
        labels = {key: value for key, value in (config.labels or {}).items() if key.startswith("SERVICE_")}
        self._values: dict[tuple[int, str], str] = {}
        """By port (0: all) and name."""
        for given in (variables, labels):
            for key, value in given.items():
                found = _SETTING.fullmatch(key)
                if found and (given is labels or found[2] in _KNOWN):  # other variables may be secrets
                    self._values[int(found[1] or 0), found[2]] = value
        self.has_labels = bool(labels)
        self.has_name = any(name == "NAME" and value for (_, name), value in self._values.items())
        self.ports = {port for port, _ in self._values if port}

    def check(self) -> None:
        _check_texts({_key(*place): value for place, value in self._values.items()})
        for port, name in self._values:
            if name in _SCRIPTS and self._values[port, name]:
                raise BadRequest(f"{_key(port, name)} is refused: an image must not run commands on its host. Use HEALTHCHECK")
            if name.startswith("CHECK_") and name not in _KNOWN:  # as metadata, it would leave the instance without its check
                raise BadRequest(f"{_key(port, name)} is no known setting of a check")

    def get(self, port: int, name: str) -> str:
        return self._values.get((port, name), self._values.get((0, name), ""))

    def only_for(self, port: int, name: str) -> str:
        return self._values.get((port, name), "")

    def tags(self, port: int) -> list[str]:
        parts = (each.replace("\\,", ",").strip() for each in re.split(r"(?<!\\),", self.get(port, "TAGS")))
        return [each for each in parts if each]

    def meta(self, port: int) -> dict[str, str]:
        return {name.lower(): self.get(port, name) for each, name in self._values if each in (0, port) and name not in _KNOWN}

    def checks(self, inner: Port, address: str, outer: int) -> list[Check]:
        """Returns the checks of one instance. They can reach only its own address: a redirect is not followed."""
        port, place = inner[0], host_port(address, outer)
        run = CheckDefinition(
            interval_s=self._seconds(port, "CHECK_INTERVAL") or INTERVAL_S,
            timeout_s=self._seconds(port, "CHECK_TIMEOUT"),
            tls_skip_verify=self._is_set(port, "CHECK_TLS_SKIP_VERIFY"),
        )
        found = []
        for scheme in ("http", "https"):
            if path := self.get(port, name := f"CHECK_{scheme.upper()}"):
                if not path.startswith("/"):
                    raise self._wrong(port, name, "expected a path that begins with /")
                found.append(replace(run, http=f"{scheme}://{place}{path}", disable_redirects=True))
        if self._is_set(port, "CHECK_TCP"):
            found.append(replace(run, tcp=place))
        if self._is_set(port, "CHECK_GRPC"):
            found.append(replace(run, grpc=place, grpc_use_tls=self._is_set(port, "CHECK_GRPC_USE_TLS")))
        if inner[1] != "tcp":
            found = []
        if ttl_s := self._seconds(port, "CHECK_TTL"):
            found.append(CheckDefinition(ttl_s=ttl_s))
        status = self.get(port, "CHECK_INITIAL_STATUS") or "critical"
        if status not in ("passing", "warning", "critical"):
            raise self._wrong(port, "CHECK_INITIAL_STATUS", "expected passing, warning or critical")
        return [Check("", "", "", status=HealthStatus(status), definition=each) for each in found]

    def _seconds(self, port: int, name: str) -> float:
        if not (text := self.get(port, name)):
            return 0.0
        try:
            seconds = parse_duration(text)
        except ValueError as error:
            raise self._wrong(port, name, str(error)) from None
        if seconds <= 0:
            raise self._wrong(port, name, "expected a duration above 0")
        return seconds

    def _is_set(self, port: int, name: str) -> bool:
        value = _BOOLS.get(self.get(port, name).lower() or "false")
        if value is None:
            raise self._wrong(port, name, "expected true or false")
        return value

    def _wrong(self, port: int, name: str, reason: str) -> BadRequest:
        return BadRequest(f"{_key(port if (port, name) in self._values else 0, name)}: {reason}")


class Routes:
    """Traefik's labels."""

    def __init__(self, config: Config) -> None:
        # A long rule is often written on several lines.
        self._labels = {
            key: " ".join(value.strip().splitlines()) for key, value in (config.labels or {}).items() if key.startswith("traefik.")
        }
        self.is_enabled = _BOOLS.get(self._labels.get("traefik.enable", "").lower(), False)

    def check(self) -> None:
        _check_texts(self._labels)

    def ports(self) -> dict[tuple[str, str], Port]:
        """Returns the inner port of each of Traefik's services that names one, by its protocol and name."""
        ports = {}
        for key, value in self._labels.items():
            if self.is_enabled and (found := _TRAEFIK_PORT.fullmatch(key)):
                if not re.fullmatch(r"[0-9]{1,5}", value):
                    raise BadRequest(f"{key}: expected the number of a port")
                ports[found[1].lower(), found[2]] = int(value), "udp" if found[1].lower() == "udp" else "tcp"
        return ports

    def tags(self, inner: Port, outer: int, name: str) -> list[str]:
        """Returns the tags of the instance ``name``, without the services on other ports and their routers."""
        ports = self.ports()
        parts = {key: (found[1].lower(), found[2].lower(), found[3]) for key in self._labels if (found := _TRAEFIK_PART.fullmatch(key))}
        targets = {part: self._labels[key] for key, part in parts.items() if key.lower().endswith(f".routers.{part[2].lower()}.service")}
        tags = []
        for key, value in sorted(self._labels.items()):
            protocol, kind, own = part = parts.get(key, ("", "", ""))
            if ports.get((protocol, own if kind == "services" else targets.get(part, "")), inner) != inner:
                continue
            if not _TRAEFIK_PORT.fullmatch(key):
                tags.append(f"{key}={value}")
            elif (own != name or len(ports) > 1) and list(parts.values()).count(part) == 1:
                tags.append(f"{key}={outer}")  # without any label, Traefik would not know the service that routers name
        return tags


def _key(port: int, name: str) -> str:
    return f"SERVICE_{port}_{name}" if port else f"SERVICE_{name}"


def _check_texts(texts: Mapping[str, str]) -> None:
    if len(texts) > MAX_SETTINGS or sum(len(key) + len(value) for key, value in texts.items()) > MAX_CHARACTERS:
        raise BadRequest(f"it has more than {MAX_SETTINGS} labels for rostra, or they have more than {MAX_CHARACTERS} characters")
    for key, value in texts.items():
        if not (key + value).isprintable():
            raise BadRequest(f"{key} has a control character")
