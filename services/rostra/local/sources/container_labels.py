"""Reads a container's ``SERVICE_…`` labels and environment variables, in Registrator's format
(https://gliderlabs.github.io/registrator/latest/user/services/). Does no I/O.

An image can set them, so they are untrusted. An invalid setting raises ``BadRequest`` with its name. An *inner* port is the one inside the
container; a setting with port 0 applies to all ports.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from rostra.common.model.addresses import host_port
from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus
from rostra.common.text.durations import parse_duration
from rostra.errors import BadRequest
from rostra.local.sources.container_responses import Config

MAX_CHARACTERS: Final = 32 * 1024
MAX_SETTINGS: Final = 256
"""Limits of all settings of a container together. Each of its instances may repeat them."""
INTERVAL_S: Final = 10.0

_SCRIPTS: Final = frozenset({"CHECK_SCRIPT", "CHECK_CMD"})
_PROBES: Final = frozenset({"CHECK_HTTP", "CHECK_HTTPS", "CHECK_TCP", "CHECK_GRPC"})
_OPTIONS: Final = {
    "CHECK_HTTP_METHOD": {"CHECK_HTTP"},
    "CHECK_HTTPS_METHOD": {"CHECK_HTTPS"},
    "CHECK_GRPC_USE_TLS": {"CHECK_GRPC"},
    "CHECK_TLS_SKIP_VERIFY": {"CHECK_HTTPS", "CHECK_GRPC"},
    "CHECK_INTERVAL": {*_PROBES},
    "CHECK_TIMEOUT": {*_PROBES},
    "CHECK_INITIAL_STATUS": {*_PROBES, "CHECK_TTL"},
}
"""The checks on which each option has an effect."""
_KNOWN: Final = frozenset({"NAME", "ID", "TAGS", "IGNORE", "CHECK_TTL", "CHECK_DEREGISTER_AFTER", *_PROBES, *_OPTIONS, *_SCRIPTS})
_SETTING: Final = re.compile(r"SERVICE_(?:([0-9]{1,5})_)?(.+)", re.DOTALL)
_REGISTRATOR_ONLY: Final = re.compile(r"SERVICE_(TAGS$|CHECK_|[0-9]+_)")
"""Variables that no image sets for its own use."""
_SECRET: Final = re.compile(r"PASS|PWD|SECRET|TOKEN|KEY|CREDENTIAL")
"""Variable names that suggest a secret. No message advises publishing such a variable."""
_ROUTE: Final = re.compile(r"traefik\.\w+\.(routers|services)\.", re.IGNORECASE)
_FALSE: Final = frozenset({"", "false", "0", "no", "off"})

type Port = tuple[int, str]
"""The number within the container, and the protocol."""


class Settings:
    """Registrator's settings. ``ports`` are the inner ports that they name. Only the ``meta_variables`` become metadata."""

    def __init__(self, config: Config, meta_variables: Collection[str] = ()) -> None:
        listed = {each.upper().removeprefix("SERVICE_") for each in meta_variables}
        variables = {key: value for key, _, value in (each.partition("=") for each in config.env or () if each.startswith("SERVICE_"))}
        labels = {key: value for key, value in (config.labels or {}).items() if key.startswith("SERVICE_")}
        self._values: dict[tuple[int, str], str] = {}
        """By port (0: all) and name."""
        self._unread: set[tuple[int, str]] = set()
        """Unknown variables that look like settings. Their values may be secrets."""
        self._labelled: set[tuple[int, str]] = set()
        """The settings that are labels."""
        uses_variables = any(map(_REGISTRATOR_ONLY.match, variables))
        for given in (variables, labels):
            for key, value in given.items():
                if found := _SETTING.fullmatch(key):
                    port, name = int(found[1] or 0), found[2].upper()
                    if given is labels:
                        self._labelled.add((port, name))
                    if given is labels or name in _KNOWN or name in listed:
                        self._values[port, name] = value.strip()  # a block of YAML ends with a line break
                    elif name.startswith("CHECK_") or ((port or uses_variables) and not _SECRET.search(name)):
                        self._unread.add((port, name))
        self.has_name = any(name == "NAME" and value for (_, name), value in self._values.items())
        self.ports = {port for port, _ in self._values if port}
        self.has_routes = any(name == "TAGS" and _ROUTE.search(value) for (_, name), value in self._values.items())
        """Whether ``SERVICE_TAGS`` defines Traefik routers or services."""
        known = {(port, name) for (port, name), value in self._values.items() if value and name in _KNOWN and name != "IGNORE"}
        self.is_deliberate = bool(known if labels else known - {(0, "NAME"), (0, "ID")})
        """Whether they are clearly meant for registration. Many images set ``SERVICE_NAME`` for themselves."""

    def check(self) -> None:
        """Raises ``BadRequest`` if the settings are too many or too long, or contain a control character."""
        texts = {_key(*setting): value for setting, value in self._values.items()}
        for port, name in self._values:
            if name == "TAGS":  # white space around a tag is dropped, but counts for the size
                texts[_key(port, name)] = ",".join(self.tags(port)).ljust(len(self.get(port, name)))
        check_texts(texts)

    def without_effect(self, served: Collection[Port]) -> Iterator[str]:
        """Yields a warning for each setting that has no effect in the instances with these ports."""
        for port, name in sorted(self._unread - self._values.keys()):
            if name.startswith("CHECK_"):
                yield f"{_key(port, name)} is not a known check setting"
            else:
                yield f"{_key(port, name)} has no effect: add {name} to containers.meta_variables, or write it as a label"
        for (port, name), value in self._values.items():
            concerned = [each for each in served if port in (0, each[0])]
            if not concerned or value.lower() in _FALSE:
                continue
            if name == "CHECK_DEREGISTER_AFTER":
                yield f"{_key(port, name)} has no effect: an instance is deregistered with its container. Remove it"
            elif name in _PROBES and all(protocol != "tcp" for _, protocol in concerned):
                yield f"{_key(port, name)} has no effect without a TCP port: use HEALTHCHECK"
            elif name in _OPTIONS and not any(self._is_set(number, check) for number, _ in concerned for check in _OPTIONS[name]):
                yield f"{_key(port, name)} has no effect without {' or '.join(sorted(_OPTIONS[name]))}"

    def unexpected_ttl_checks(self, served: Collection[Port]) -> Iterator[str]:
        """Yields a warning if a variable sets a TTL check while a label sets another check. The variable probably comes from the image, and
        the check would get no heartbeat."""
        for port, _ in served:
            ttl = self._effective_setting(port, "CHECK_TTL")
            if not self._values.get(ttl) or ttl in self._labelled:
                continue
            for name in sorted(_PROBES):
                if self._is_set(port, name) and (probe := self._effective_setting(port, name)) in self._labelled:
                    both = f"it has both the label {_key(*probe)} and the variable {_key(*ttl)}, which needs heartbeats"
                    yield f"{both}: set the label {_key(*ttl)} (leave it empty for no TTL check)"

    def _effective_setting(self, port: int, name: str) -> tuple[int, str]:
        return port if (port, name) in self._values else 0, name

    def first_key(self, port: int) -> str:
        """Returns the alphabetically first setting that names this port, for messages."""
        return min(_key(each, name) for each, name in self._values if each == port)

    def get(self, port: int, name: str) -> str:
        """Returns the setting for this port, or else the one for all ports."""
        return self._values.get((port, name), self._values.get((0, name), ""))

    def only_for(self, port: int, name: str) -> str:
        """Like ``get``, without the fallback to the setting for all ports."""
        return self._values.get((port, name), "")

    def tags(self, port: int) -> list[str]:
        parts = (each.replace("\\,", ",").strip() for each in re.split(r"(?<!\\),", self.get(port, "TAGS")))
        return [each for each in parts if each]

    def meta(self, port: int) -> dict[str, str]:
        return {name.lower(): self.get(port, name) for each, name in self._values if each in (0, port) and name not in _KNOWN}

    def checks(self, inner: Port, address: str, outer: int) -> list[Check]:
        """Returns the checks of one instance. They can reach only its own address and port, also after a redirect."""
        port, target = inner[0], host_port(address, outer)
        self._refuse_other_checks(port)
        run = CheckDefinition(
            interval_s=self._seconds(port, "CHECK_INTERVAL") or INTERVAL_S,
            timeout_s=self._seconds(port, "CHECK_TIMEOUT"),
            tls_skip_verify=self._is_set(port, "CHECK_TLS_SKIP_VERIFY"),
        )
        found = []
        for scheme in ("http", "https"):
            if path := self.get(port, name := f"CHECK_{scheme.upper()}"):
                if not path.startswith("/"):
                    raise self._invalid(port, name, "expected a path that starts with /")
                if not re.fullmatch(r"[A-Za-z]*", method := self.get(port, f"{name}_METHOD")):
                    raise self._invalid(port, f"{name}_METHOD", "expected a method such as HEAD")
                found.append(replace(run, http=f"{scheme}://{target}{path}", method=method, disable_redirects=True))
        if self._is_set(port, "CHECK_TCP"):
            found.append(replace(run, tcp=target))
        if self._is_set(port, "CHECK_GRPC"):
            found.append(replace(run, grpc=target, grpc_use_tls=self._is_set(port, "CHECK_GRPC_USE_TLS")))
        if inner[1] != "tcp":
            found = []
        if ttl_s := self._seconds(port, "CHECK_TTL"):
            found.append(CheckDefinition(ttl_s=ttl_s))
        status = self.get(port, "CHECK_INITIAL_STATUS") or "critical"
        if status not in ("passing", "warning", "critical"):
            raise self._invalid(port, "CHECK_INITIAL_STATUS", "expected passing, warning or critical")
        return [Check("", "", "", status=HealthStatus(status), definition=each) for each in found]

    def _seconds(self, port: int, name: str) -> float:
        if not (text := self.get(port, name)):
            return 0.0
        try:
            seconds = parse_duration(text)
        except ValueError as error:
            raise self._invalid(port, name, str(error)) from None
        if seconds <= 0:
            raise self._invalid(port, name, "expected a positive duration")
        return seconds

    def _is_set(self, port: int, name: str) -> bool:
        return self.get(port, name).lower() not in _FALSE

    def _refuse_other_checks(self, port: int) -> None:
        for each, name in self._values:
            if each not in (0, port):
                continue
            if name in _SCRIPTS and self.get(port, name):
                raise BadRequest(f"{_key(each, name)} is not allowed: an image must not run commands on its host. Use HEALTHCHECK")
            if name.startswith("CHECK_") and name not in _KNOWN:  # as metadata, it would leave the instance without its check
                raise BadRequest(f"{_key(each, name)} is not a known check setting")

    def _invalid(self, port: int, name: str, reason: str) -> BadRequest:
        return BadRequest(f"{_key(*self._effective_setting(port, name))}: {reason}")


def _key(port: int, name: str) -> str:
    return f"SERVICE_{port}_{name}" if port else f"SERVICE_{name}"


def check_texts(texts: Mapping[str, str]) -> None:
    if len(texts) > MAX_SETTINGS or sum(len(key) + len(value) for key, value in texts.items()) > MAX_CHARACTERS:
        raise BadRequest(f"its rostra labels exceed the limit of {MAX_SETTINGS} labels or {MAX_CHARACTERS} characters")
    for key, value in texts.items():
        if not (key + value).isprintable():
            raise BadRequest(f"{key} contains a control character")
