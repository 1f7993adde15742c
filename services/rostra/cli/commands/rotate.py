"""``rostra rotate gossip-key``, ``authority`` and ``status``: rotate the gossip key or the CA (the "authority") of a secure cluster.

The leader performs the steps of a rotation. These commands only start it and poll its progress. For each secret, the status has the current
``Step`` out of ``Steps``, and the nodes that the leader is ``Waiting`` for. A rotation is complete when it is at its last step and waits
for no node.
"""

import json
import time
from collections.abc import Mapping, Sequence
from typing import Any, Final, Literal

from rostra.cli.flags import Parser, add_http_flags
from rostra.cli.http_api import Api, Refused
from rostra.cli.output import print_error, print_json, print_line
from rostra.errors import Unavailable

type Secret = Literal["gossip-key", "authority"]

PATH: Final = "/v1/operator/secrets"
POLL_INTERVAL_S: Final = 0.25
PROGRESS_INTERVAL_S: Final = 2.0
"""Within one step, the list of pending nodes is printed at most this often."""
UNREACHABLE_TIMEOUT_S: Final = 60.0
"""How long to retry an agent that does not respond. An election is much shorter."""
BACKUP_WAIT_S: Final = 600.0
"""Limits the wait for a backup. If the members change constantly, no backup ever contains the current ones."""
MAX_LISTED_NAMES: Final = 5
_FIELDS: Final = {"gossip-key": "GossipKey", "authority": "Authority"}
_STEPS: Final = {
    "gossip-key": ("all nodes accept the new key", "all nodes encrypt with it", "all nodes remove the old key"),
    "authority": ("all nodes trust both CAs and get a certificate from the new one", "all nodes remove the old CA"),
}
_CONTINUES_MESSAGE: Final = "The rotation continues in the background. To see its progress, run rostra rotate status."


def run_gossip_key(arguments: Sequence[str]) -> None:
    parser = Parser(
        "rotate gossip-key",
        """
        Replaces the gossip key while the cluster runs, and waits until all live nodes have removed the old one. An offline node gets the
        new key when it returns. A client that does not update within about a minute is treated as offline, and is reported.

        The rotation continues if this command exits. It needs a secure cluster.
        """,
    )
    add_http_flags(parser)
    rotate_secret(Api(parser.parse(arguments)), "gossip-key")


def run_authority(arguments: Sequence[str]) -> None:
    parser = Parser(
        "rotate authority",
        """
        Replaces the CA and the certificates of all nodes while the cluster runs, and waits until no live node trusts the old CA. An offline
        node is updated when it returns. A client that does not update within about a minute is treated as offline, and is reported.
        Invitations stay valid for six rotations.

        The rotation continues if this command exits. It needs a secure cluster.
        """,
    )
    add_http_flags(parser)
    api = Api(parser.parse(arguments))
    if expiring := [name for name, left in ca_rotations_left(api).items() if 0 <= left <= 1]:
        print_error(
            f"Warning: an invitation is valid for six CA rotations. This rotation or the next one invalidates {_names(expiring)}. "
            "Afterwards, run rostra secrets export, or rostra invite, and replace the copies."
        )
    rotate_secret(api, "authority")
    for each in api.get("/v1/acl/invitations", "listing the invitations", list):
        if each["Server"] and not 0 < each["Uses"] <= each["Used"]:
            print_line(
                f"Anyone with a server invitation can obtain the new key. To revoke the invitation: rostra invite revoke {each['ID']}"
            )
    wait_for_backup(api)


def run_status(arguments: Sequence[str]) -> None:
    parser = Parser(
        "rotate status",
        """
        Shows whether the gossip key or the CA is being rotated, and which nodes the rotation is waiting for. Also shows the backup key,
        whether the backups have the current members and secrets, and when each secret was last changed.
        """,
    )
    add_http_flags(parser)
    parser.value("format", "Output format; json is the API response.", default="pretty", metavar="format", choices=("pretty", "json"))
    options = parser.parse(arguments)
    status = _status(Api(options))
    if options.format == "json":
        print_json(status)
        return
    for what, name in (("gossip-key", "Gossip key"), ("authority", "Authority")):
        found = status[_FIELDS[what]]
        if found["Step"] < found["Steps"]:
            print_line(f"{name}: {_progress(status, what)}")
        elif found["Waiting"]:  # the pending step may belong to the other secret
            print_line(f"{name}: no steps remaining. {_waiting(status, what)}")
        else:
            print_line(f"{name}: no change is under way.")
    if advice := skipped_advice(status["SkippedClients"]):
        print_line(advice)
    print_line(f"Fingerprint of the authority: {status['Fingerprint']}")
    backups, dates = status["Backups"], status["Dates"]
    own = _names([each["Node"] for each in backups["Servers"] if each["OwnKey"]])
    print_line(f"Backup key: {backups['Key'] or 'none'}" + (f". The setting backup.seal_to overrides it on {own}." if own else ""))
    print_line(f"Backups: {_backup_progress(status)[1]}")
    for field, name in (("GossipKey", "gossip key"), ("Authority", "authority"), ("BackupKey", "backup key")):
        print_line(f"Last change of the {name}: {_last_change(dates[field], dates['First'])}")


def rotate_secret(api: Api, what: Secret) -> None:
    """Starts a rotation, or follows the one in progress. Prints the progress, and returns when the rotation is complete.

    The leader limits how long it waits for each client.
    """
    name = "CA" if what == "authority" else "gossip key"
    if what == "authority" and _status(api)["Authority"]["Step"] == 1:
        print_error(
            "Waiting for the rotation that is already in progress. If a server was removed after it started, that server has the new key: "
            "repeat this command."
        )
    status = json.loads(api.request("PUT", f"{PATH}/{what}", f"changing the {name}").body)
    try:
        status = _watch(api, what, status)
    except KeyboardInterrupt, Unavailable, Refused:
        print_error(_CONTINUES_MESSAGE)
        raise
    if advice := skipped_advice(status["SkippedClients"]):
        print_error(f"Warning: {advice}")
    print_line(
        f"Changed the {name} on {status['Nodes']:,} node{'' if status['Nodes'] == 1 else 's'}. Offline nodes are updated when they return."
    )


def skipped_advice(names: Sequence[str]) -> str:
    """Returns advice about the clients that the leader skipped because they were too slow, or an empty string if there are none."""
    if not names:
        return ""
    return (
        f"These clients did not fetch the new secrets in time, and are treated as offline: {_names(names)}. They are disconnected until "
        "they have the secrets, and then rejoin automatically. "
        "Each must be able to reach the admission port (8303) of a server and to write to its data directory; see its log for the cause."
        + (" rostra rotate status -format=json lists all of them." if len(names) > MAX_LISTED_NAMES else "")
    )


def wait_for_rotation(api: Api, what: Secret) -> None:
    """Waits for the remaining steps of a rotation, if one is in progress."""
    status = _status(api)
    if status[_FIELDS[what]]["Step"] < status[_FIELDS[what]]["Steps"]:
        _watch(api, what, status)


def ca_rotations_left(api: Api) -> dict[str, int]:
    """Returns how many further CA rotations each invitation survives, by its ID. -1 means that it is already outdated."""
    holders = api.get(f"{PATH}/holders", "reading the invitations", dict)["Holders"]
    return {each["Name"]: each["ChangesLeft"] for each in holders if each["Kind"] == "invitation"}


def wait_for_backup(api: Api) -> bool:
    """Waits until each server that saves backups has one with the current members and secrets.

    If that is not going to happen, advises the user to save one manually and returns False.
    """
    printed, started_at = "", time.monotonic()
    status = _status(api)
    while (found := _backup_progress(status))[0] == "waiting" and time.monotonic() - started_at < BACKUP_WAIT_S:
        if not printed:
            print_line(printed := found[1])
        status = _next_status(api, status)
    print_line(found[1])
    if found[0] != "saved":
        print_line("Save a backup now: restoring an earlier one would bring back the previous members and secrets.")
    return found[0] == "saved"


def _backup_progress(status: Mapping[str, Any]) -> tuple[Literal["saved", "waiting", "unsaved"], str]:
    """Returns the state of the backups, and a sentence that describes it. For each server, the status says whether it ``Saves`` backups,
    whether its newest one has the ``Current`` members and secrets, and whether its backups are ``Failing``."""
    saving = [each for each in status["Backups"]["Servers"] if each["Saves"]]
    behind = [each for each in saving if not each["Current"]]
    if not saving:
        return "unsaved", "No server has -backup-to set."
    if waiting := [each["Node"] for each in behind if not each["Failing"]]:
        return "waiting", f"Waiting for {_names(waiting)} to save a backup."
    if failing := [each["Node"] for each in behind if each["Failing"]]:
        return "unsaved", f'Backups are failing on {_names(failing)}: look for "scheduled backup failed" in their agent logs.'
    return "saved", "The newest backup contains the current members and secrets."


def _watch(api: Api, what: str, status: Mapping[str, Any]) -> Mapping[str, Any]:
    printed, printed_step, printed_at = "", 0, 0.0
    while not _is_complete(status, what):
        line, step = _progress(status, what), status[_FIELDS[what]]["Step"]
        if step != printed_step or (line != printed and time.monotonic() - printed_at >= PROGRESS_INTERVAL_S):
            print_line(line)
            printed, printed_step, printed_at = line, step, time.monotonic()
        status = _next_status(api, status)
    return status


def _next_status(api: Api, status: Mapping[str, Any]) -> Mapping[str, Any]:
    """Polls the status again after a pause. Retries during an election."""
    last_response_at = time.monotonic()
    while True:
        # larger clusters are polled less often
        time.sleep(POLL_INTERVAL_S * (1 + status["Nodes"] // 250))
        try:
            return _status(api)
        except (Unavailable, Refused) as error:
            # A status below 429 is a permanent refusal, so it is not retried.
            if (isinstance(error, Refused) and error.code < 429) or time.monotonic() - last_response_at > UNREACHABLE_TIMEOUT_S:
                raise


def _status(api: Api) -> Mapping[str, Any]:
    status: Mapping[str, Any] = api.get(PATH, "reading the state of the secrets", dict)
    return status


def _last_change(changed: str | None, first: str | None) -> str:
    if not (date := changed or first):
        return "unknown"
    return f"{'' if changed else 'none since '}{date[:10]} {date[11:16]} UTC"


def _is_complete(status: Mapping[str, Any], what: str) -> bool:
    found = status[_FIELDS[what]]
    return found["Step"] == found["Steps"] and not found["Waiting"]


def _progress(status: Mapping[str, Any], what: str) -> str:
    found = status[_FIELDS[what]]
    return f"Step {found['Step']} of {found['Steps']}: {_STEPS[what][found['Step'] - 1]}. {_waiting(status, what)}".rstrip()


def _waiting(status: Mapping[str, Any], what: str) -> str:
    waiting, parts = status[_FIELDS[what]]["Waiting"], []
    if waiting:
        parts.append(f"Waiting for {_names([each['Node'] for each in waiting])}.")
    if offline := [each["Node"] for each in waiting if not each["Alive"]]:
        parts.append(f"Not running: {_names(offline)}. Start these servers, or remove permanently failed ones with rostra node remove.")
    return " ".join(parts)


def _names(names: Sequence[str]) -> str:
    more = len(names) - MAX_LISTED_NAMES
    return ", ".join(names[:MAX_LISTED_NAMES]) + (f" and {more:,} more" if more > 0 else "")
