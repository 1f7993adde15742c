"""Converts the service definitions in configuration files to request bodies for the API, in which keys are CamelCase.

The files are parsed as the agent parses them. Unsupported fields are not rejected here: the agent decides, because it may be newer than
this command, or may be Consul.
"""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from rostra.cli.output import print_error, reason_of
from rostra.common.text.document import SyntaxProblem, read_hcl, read_json
from rostra.common.text.text_files import decode
from rostra.config.definitions import read_definitions
from rostra.config.files import READERS
from rostra.config.keys import SETTINGS
from rostra.config.raw_values import Diagnostics
from rostra.errors import BadRequest, ConfigError

ACRONYMS = frozenset({"grpc", "http", "id", "tcp", "tls", "ttl", "udp"})
USER_KEYED_FIELDS = frozenset({"Header", "Meta", "TaggedAddresses"})
"""Fields whose keys are chosen by the user, and must not be converted."""

type Registration = dict[str, Any]


def read_services(paths: Sequence[str]) -> list[Registration]:
    """Returns the services of all files and directories as registrations, in order. Raises ``ConfigError`` with every problem of every
    file."""
    diagnostics = Diagnostics(checks_support=False)
    services: list[Registration] = []
    for path in [file for given in paths for file in _files(Path(given), diagnostics)]:
        try:
            services.extend(_services(path, diagnostics))
        except SyntaxProblem as problem:
            diagnostics.problem(f"{path}:{problem.line}:{problem.column}", str(problem))
        except OSError as error:
            diagnostics.problem(str(path), reason_of(error))
        except ValueError as error:
            diagnostics.problem(str(path), str(error))
    if diagnostics.problems:
        raise ConfigError(diagnostics.problems)
    if not services:
        raise BadRequest(f"No service is defined in {', '.join(paths)}: the file must contain a service or a list of services")
    return services


def _files(path: Path, diagnostics: Diagnostics) -> Sequence[Path]:
    """Returns the path itself, which may be a pipe. For a directory, returns the files in it that an agent would read."""
    try:
        if not path.is_dir():
            return [path]
        return [each for each in sorted(path.iterdir()) if each.suffix.removeprefix(".") in READERS and not each.is_dir()]
    except OSError as error:
        diagnostics.problem(str(path), reason_of(error))
        return []


def _services(path: Path, diagnostics: Diagnostics) -> Iterator[Registration]:
    read = read_json if path.suffix == ".json" else read_hcl
    for written, node in read(decode(path.read_bytes())).entries:
        key = written.lower()
        if key in ("check", "checks") and node.value:
            print_error(f"Warning: {path}:{node.line}: checks outside a service are ignored")
        elif key in ("service", "services"):
            for definition in read_definitions(SETTINGS[key], node, str(path), diagnostics):
                service: Registration = _with_api_keys("", definition)
                for check in service.get("Checks", ()):
                    if "ID" in check:
                        check["CheckID"] = check.pop("ID")
                yield service


def _with_api_keys(name: str, value: Any) -> Any:
    """Returns the value of the field ``name`` with all keys in the API's spelling. ``Proxy`` is left unchanged, because the user chooses
    some of its keys."""
    if isinstance(value, Mapping) and name != "Proxy":
        has_user_keys = name in USER_KEYED_FIELDS
        names = {key: key if has_user_keys else _api_name(key) for key in value}
        return {names[key]: _with_api_keys("" if has_user_keys else names[key], item) for key, item in value.items()}
    return [_with_api_keys(name, item) for item in value] if isinstance(value, list) else value


def _api_name(key: str) -> str:
    """Converts a snake_case key to the API's spelling: ``tls_skip_verify`` becomes ``TLSSkipVerify``."""
    return "".join(word.upper() if word.lower() in ACRONYMS else word[:1].upper() + word[1:] for word in key.split("_"))
