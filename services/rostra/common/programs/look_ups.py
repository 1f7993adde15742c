"""Parses the entries of ``retry_join`` that describe how to look up addresses: ``exec=COMMAND`` and ``provider=NAME key=value …``
(https://developer.hashicorp.com/consul/docs/install/cloud-auto-join).

An entry may contain access keys, so no message quotes it, and the string value of a ``LookUp`` shows only the provider or the program.
"""

import importlib.util
import json
import os
import re
import shlex
from collections.abc import Mapping
from typing import Final, Self

from rostra.hidden import HIDDEN

EXEC: Final = "exec"
KEYS: Final = {
    "aws": (
        "tag_key", "tag_value", "region", "addr_type", "access_key_id", "secret_access_key", "session_token", "endpoint",
        "service", "ecs_cluster", "ecs_family",
    ),
    "k8s": ("kubeconfig", "namespace", "label_selector", "field_selector", "host_network"),
}  # fmt: skip
DEFAULT_KUBECONFIG: Final = "~/.kube/config"
_CHOICES: Final = {
    "addr_type": ("private_v4", "public_v4", "public_v6"),
    "service": ("ec2", "ecs"),
    "host_network": ("true", "false", "True", "False", "TRUE", "FALSE", "t", "f", "T", "F", "1", "0"),
}
_SECRET_KEYS: Final = ("access_key_id", "secret_access_key", "session_token")
_SHORTEST_SECRET: Final = 8
_EXEC_ALTERNATIVES: Final = {
    "gce": "exec=gcloud compute instances list --filter=tags.items=TAG --format=value(networkInterfaces[0].networkIP)",
    "azure": "exec=az network nic list --query [?tags.NAME].ipConfigurations[0].privateIPAddress --output tsv",
    "digitalocean": "exec=doctl compute droplet list --tag-name TAG --format PrivateIPv4 --no-header",
}
_PAIR: Final = re.compile(r'\s*([\w.-]+)\s*=\s*("(?:[^"\\]|\\.)*"|[^\s"]*)(?=\s|\Z)')
_LEADING_KEY: Final = re.compile(r"\s*[\w.-]+\s*=")


class LookUp(str):
    """A validated lookup entry. Its string value hides all secrets and is safe to show.

    ``args`` is the command of ``exec=``, and ``pairs`` holds the options of a provider.
    """

    __slots__ = ("args", "pairs", "provider")

    provider: str
    args: tuple[str, ...]
    pairs: Mapping[str, str]

    def __new__(cls, provider: str, args: tuple[str, ...] = (), pairs: Mapping[str, str] | None = None) -> Self:
        self = super().__new__(cls, f"{EXEC}={args[0]} {HIDDEN}" if args else f"provider={provider} {HIDDEN}")
        self.provider, self.args, self.pairs = provider, args, pairs or {}
        return self

    def __eq__(self, other: object) -> bool:
        return isinstance(other, LookUp) and (self.provider, self.args, self.pairs) == (other.provider, other.args, other.pairs)

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = str.__hash__

    @property
    def unknown_keys(self) -> list[str]:
        return [key for key in self.pairs if key not in KEYS[self.provider]]

    def without_secrets(self, text: str) -> str:
        """Returns ``text`` without the access keys of the entry, and without those arguments of its command that are long enough to be
        one."""
        arguments = [part for each in self.args[1:] for part in (each, each.rpartition("=")[2]) if len(part) >= _SHORTEST_SECRET]
        for secret in filter(None, (*arguments, *map(self.pairs.get, _SECRET_KEYS))):
            text = text.replace(secret, HIDDEN)
        return text


def is_look_up(text: str) -> bool:
    """Whether an entry starts with ``key=``. No address does."""
    return _LEADING_KEY.match(text) is not None


def read_look_up(text: str) -> LookUp:
    """Parses a lookup entry. Raises ``ValueError`` if it is invalid, or if the provider's library is not installed."""
    if "\0" in text:
        raise ValueError("an entry must not contain a NUL character")
    name, _, command = text.partition("=")
    if name.strip() == EXEC:
        return _command(command)
    pairs = _pairs(text.strip())
    provider = pairs.pop("provider", "")
    if not re.fullmatch(r"[a-z0-9]{1,16}", provider):
        raise ValueError(
            "an entry with = must start with exec=, or specify a provider, for example provider=aws tag_key=role tag_value=server"
        )
    if provider not in KEYS:
        instead = _EXEC_ALTERNATIVES.get(provider, "exec=/usr/local/bin/find-servers")
        raise ValueError(
            f"provider={provider} is not supported; the built-in providers are aws and k8s. Specify a command that prints the addresses: "
            f'"{instead}"'
        )
    _check(provider, pairs)
    return LookUp(provider, pairs=pairs)


def _command(text: str) -> LookUp:
    try:
        args = tuple(shlex.split(text))
    except ValueError:
        raise ValueError("exec=: unterminated quote") from None
    if not args or "=" in args[0]:
        raise ValueError("exec= must be followed by a program that prints addresses; it runs without a shell")
    return LookUp(EXEC, args)


def _pairs(text: str) -> dict[str, str]:
    pairs: dict[str, str] = {}
    offset = 0
    while offset < len(text):
        found = _PAIR.match(text, offset)
        if found is None:
            raise ValueError(f"pair {len(pairs) + 1} is not key=value; a value with spaces needs double quotes")
        if found[1] in pairs:
            raise ValueError(f"pair {len(pairs) + 1} has a duplicate key")
        try:
            pairs[found[1]] = json.loads(found[2]) if found[2].startswith('"') else found[2]
        except ValueError:
            raise ValueError(f"pair {len(pairs) + 1} has an invalid escape; write \\\\ for a backslash") from None
        offset = found.end()
    return pairs


def _check(provider: str, pairs: Mapping[str, str]) -> None:
    for key, choices in _CHOICES.items():
        if pairs.get(key) and pairs[key] not in choices:
            raise ValueError(f"provider={provider}: {key} must be one of {', '.join(choices[: 2 if key == 'host_network' else None])}")
    if provider == "aws":
        if not (pairs.get("tag_key") and pairs.get("tag_value")):
            raise ValueError("provider=aws requires tag_key and tag_value")
        if bool(pairs.get("access_key_id")) != bool(pairs.get("secret_access_key")):
            raise ValueError("provider=aws requires both access_key_id and secret_access_key, or neither")
        if pairs.get("service") == "ecs" and pairs.get("addr_type") not in (None, "", "private_v4"):
            raise ValueError("provider=aws: with service=ecs, addr_type must be private_v4")
        require_extra("botocore", "aws", "provider=aws")
    elif kubeconfig_of(pairs):
        require_extra("yaml", "k8s", "provider=k8s with a kubeconfig")


def kubeconfig_of(pairs: Mapping[str, str]) -> str:
    """Returns the path of the kubeconfig file, or an empty string if the pod's service account is to be used."""
    default = os.path.expanduser(DEFAULT_KUBECONFIG)
    return pairs.get("kubeconfig") or (default if os.path.exists(default) else "")


def require_extra(module: str, extra: str, what: str) -> None:
    if importlib.util.find_spec(module) is None:
        raise ValueError(f"{what} requires the extra rostra[{extra}], which is not installed: pip install 'rostra[{extra}]'")
