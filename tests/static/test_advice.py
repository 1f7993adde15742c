"""Advice is tested like code: a message that tells an operator to delete, empty, leave or restore has a test that follows its words.

Such a test creates the state, sees the message, follows it, and ends with a serving cluster and its data, in each of the modes open, ACLs
and secure in which the message occurs. No advice may destroy the last copy of anything: prefer "move away" or "use a new directory".
"""

import ast
import re
from functools import cache

from tests.support.tiers import TESTS

CLAUSE = r"(?:^|[\"'.:;,] ?|\b(?:[Oo]r|and|[Tt]hen|[Ff]irst) )"
ADVICE = re.compile(
    rf"{CLAUSE}(?:[Dd]elete|[Ww]ipe|[Ee]rase|[Rr]estore) (?:(?:it|its|the|an?|from|into|again)\b|\w*[{{*./])"
    rf"|{CLAUSE}[Ee]mpty (?:(?:it|its|the)\b|\{{)"
    rf"|{CLAUSE}(?:[Rr]em|[Mm])ove (?:\{{|\w+[./]\w|(?:the|its) (?:file|folder|(?:data |\w+ sub|sub)?director|\{{))"
    r"|(?:directory|folder|file|already|owned by)\b[^.]*: (?:re)?move it\b"
    r"|\b(?:[Uu]se|with|in|choose|or|and|one) (?:an? )?(?:empty one\b|(?:empty|new) (?:data )?director)"
    r"|(?<![Aa]fter )rostra leave|rostra snapshot restore|-init-from (?:FILE|BACKUP)"
)
"""A command to delete, empty, move or restore, or to use another directory. It needs an object, so that names and errors do not match."""
WORDS = ("elete ", "ipe ", "rase ", "estore", "mpty ", "ove ", "rostra leave", " director", "-init-from ")
"""Each match has one of them."""
HELP_FILES = ("cli/main.py", "gateway/openapi.py", "config/rows/")
HELP_CALLS = {"Parser", "parser.switch", "parser.value", "parser.values"}

FOLLOWED = {
    # A test below tests/process: the file and a phrase of each message that it follows.
    "advice/test_identity.py::test_a_copy_of_a_client_becomes_a_node_of_its_own": [("model/troubles.py", "is a copy, keep the copy")],
    "advice/test_identity.py::test_a_copy_of_a_server_joins_with_an_empty_directory": [("raft/role.py", "A new server must start")],
    "advice/test_identity.py::test_a_stray_server_joins_and_its_own_data_survives": [("model/troubles.py", "To join it to this cluster")],
    "advice/test_identity.py::test_a_removed_node_is_admitted_again_with_its_services": [("model/troubles.py", "admission subdirectory")],
    "advice/test_identity.py::test_a_node_moves_to_another_cluster_and_its_old_directory_still_works": [
        ("admission/reporter.py", "To move this node to another cluster"),
        ("config/admission.py", "the invitation and {directory.data} belong to different clusters"),
        ("config/admission.py", "use this cluster's file"),
        ("config/admission.py", "use an empty directory for a server"),
    ],
    "advice/test_identity.py::test_a_server_of_an_open_cluster_joins_a_secure_one_and_its_own_data_survives": [
        ("admission/startup.py", "already belongs to a cluster"),
    ],
    "advice/test_identity.py::test_a_server_that_started_from_an_outdated_file_joins_with_the_current_one": [
        ("admission/joining_node.py", "start this server with that file"),
    ],
    "advice/test_identity.py::test_a_server_gets_a_node_key_and_then_another_one": [
        ("layouts/node_key.py", "already has its own key"),
        ("layouts/node_key.py", "does not match"),
    ],
    "advice/test_identity.py::test_a_node_runs_without_local_and_gets_its_registrations_back_later": [("model/processes.py", "local*")],
    "advice/test_restores.py::test_an_empty_cluster_gets_the_lost_data_back_or_is_accepted": [("model/troubles.py", "began-empty.txt")],
    "advice/test_restores.py::test_the_only_server_replaces_its_corrupt_log_with_a_backup": [("storage/check.py", "the only one")],
    "advice/test_restores.py::test_the_only_server_replaces_its_corrupt_credentials_and_restores_a_backup": [
        ("admission/directory.py", "If no other server has the Raft log"),
    ],
    "advice/test_restores.py::test_a_backup_without_the_ca_is_restored_into_a_new_cluster": [("from_backup.py", "contains no CA")],
    "advice/test_restores.py::test_a_bootstrap_from_the_backup_keeps_the_clients_even_if_its_first_copy_is_corrupt": [
        ("restore_report.py", "Its clients need a new invitation"),
        ("from_backup.py", "start again with an empty"),
    ],
    "advice/test_restores.py::test_a_new_cluster_with_the_advised_first_index_keeps_the_indexes_rising": [
        ("restore_upload.py", "Indexes and fencing tokens decrease"),
    ],
    "advice/test_restores.py::test_a_new_cluster_with_the_advised_first_index_keeps_consuls_indexes": [
        ("restore_upload.py", "The records have new indexes"),
    ],
    "advice/test_restores.py::test_an_encrypted_backup_is_restored_with_its_key": [("backup/archive.py", "servers cannot decrypt it")],
    "advice/test_restores.py::test_a_server_with_entries_that_a_recovery_lost_joins_with_an_empty_directory": [
        ("core/raft.py", "the leader lacks entries"),
        ("model/troubles.py", "Stop that server, move its data elsewhere"),
    ],
    "advice/test_etcd.py::test_no_write_is_lost_when_etcd_is_rolled_back_and_then_emptied": [
        ("model/troubles.py", 'delete the key "cluster"'),
        ("etcd/follow.py", "delete the key"),
        ("etcd/follow.py", "restart a server"),
    ],
    "advice/test_etcd.py::test_a_secure_cluster_outlives_the_loss_of_its_log_and_is_replaced_without_deleting_it": [
        ("from_log.py", "If etcd has lost the log"),
    ],
    "advice/test_etcd.py::test_a_copy_of_a_server_joins_with_an_empty_directory": [("etcd/lease.py", "A new server must start")],
    "advice/test_etcd.py::test_a_second_migration_to_etcd_keeps_both_raft_logs": [("compose/etcd.py", "already exists")],
    "advice/test_files.py::test_a_client_without_its_corrupt_files_serves_again": [
        ("agent/directory.py", "to become a new node"),
        ("agent/token_file.py", "set the tokens again"),
        ("local/storage.py", "The file is corrupt"),
    ],
    "advice/test_files.py::test_servers_recover_from_a_corrupt_promise_and_a_corrupt_log": [("storage/check.py", "never had a leader")],
    "advice/test_files.py::test_a_server_with_auto_encrypt_replaces_its_corrupt_client_ca": [("repair.py", "a new client CA")],
    "advice/test_files.py::test_an_incomplete_admin_env_is_moved_away": [("repair.py", "where you keep the management token")],
    "advice/test_files.py::test_commands_keep_the_secrets_of_another_cluster_and_use_an_empty_directory": [
        ("commands/init.py", "already exists"),
        ("secrets_directory.py", "belongs to another cluster"),
    ],
    "advice/test_files.py::test_a_rotation_starts_again_without_its_progress_file": [
        ("rotate_all.py", "If a secret has leaked since"),
        ("rotate_all.py", "is corrupt"),
    ],
    "advice/test_files.py::test_the_processes_of_a_server_get_a_node_key_and_a_directory_each": [
        ("shared_directory.py", "rostra node key")
    ],
    "advice/test_files.py::test_a_migrated_server_keeps_its_data_whichever_way_the_operator_decides": [
        ("take_over.py", "To migrate from Consul again"),
        ("take_over.py", "does not contain a valid UUID"),
    ],
    "advice/test_files.py::test_dev_services_start_without_the_directory_that_others_could_write": [
        ("dev_directory.py", "must be owned by this user")
    ],
    "admission/test_data_directory.py::test_an_open_cluster_has_no_second_source_for_its_keyring": [("gossip/storage.py", "-encrypt")],
    "admission/test_lost_cluster.py::test_servers_and_clients_name_the_restore_which_ends_it": [
        ("model/troubles.py", "Keep this node's data directory unchanged"),
    ],
    "admission/test_replicas.py::test_replicas_wait_for_the_restore_of_a_lost_cluster_and_sign_off": [
        ("model/admission.py", "brings the lost one back"),
    ],
    "admission/test_data_directory.py::test_what_has_none_is_named_with_advice_that_works": [
        ("admission/directory.py", "start with a new invitation")
    ],
    "operations/test_operations.py::test_a_fixed_sequence": [
        ("model/troubles.py", "delete gossip/lan.peers"),
        ("model/troubles.py", "Restore the data directory of consensus"),
        ("model/troubles.py", "Correct that name or address"),
        ("identity_search.py", "To move the directory to that node"),
        ("identity_search.py", "gossip uses a different node key"),
    ],
}
EXCLUDED = {
    ("rotate_all.py", "Revoke the etcd login"): "revokes a credential",
    ("rotate_all.py", "Logins through the auth method"): "revokes a credential",
    ("cli/operations/rotation.py", "Nodes or tokens keep appearing"): "removes a setting",
    ("config/admission.py", "remove {path}: in a secure cluster"): "removes a setting",
    ("config/admission.py", "Only servers that start with -init-from"): "removes a setting",
    ("local/refusals.py", "It has its own token"): "removes a setting",
    ("container_routes.py", "it has no label"): "removes a label",
    ("status/runners.py", "delete the check"): "deregisters one check",
    ("commands/status.py", "delete its address"): "edits two environment variables",
}


def texts_in(node):
    """Yields the strings below a node, without docstrings and help texts. An f-string keeps its fields, as in ``{file}``."""
    match node:
        case ast.Expr(value=ast.Constant()):
            pass
        case ast.Call(func=ast.Name() | ast.Attribute(value=ast.Name()) as called) if ast.unparse(called) in HELP_CALLS:
            pass
        case ast.Constant(value=str(text)):
            yield text
        case ast.JoinedStr(values=parts):
            yield "".join(part.value if isinstance(part, ast.Constant) else f"{{{ast.unparse(part.value)}}}" for part in parts)
        case _:
            for child in ast.iter_child_nodes(node):
                yield from texts_in(child)


def advice_in(source):
    """Parses only a source with a line that may be advice, because parsing all files would take seconds."""
    code = "".join(source.split('"""')[::2])
    lines = re.sub(r'"\n +f?"', "", code).splitlines()
    if not any('"' in line and any(word in line for word in WORDS) and ADVICE.search(line) for line in lines):
        return []
    return [text for text in texts_in(ast.parse(source)) if any(word in text for word in WORDS) and ADVICE.search(text)]


@cache
def messages():
    """Returns the file and the text of each piece of advice."""
    found = []
    for package in (TESTS.parent / "services" / "rostra", TESTS.parent / "gateway" / "rostra"):
        for path in sorted(package.rglob("*.py")):
            if not (name := path.relative_to(package).as_posix()).startswith(HELP_FILES):
                found += [(name, text) for text in advice_in(path.read_text())]
    return found


def matches(row, message):
    return message[0].endswith(row[0]) and row[1] in message[1]


ROWS = [*EXCLUDED, *(row for rows in FOLLOWED.values() for row in rows)]


def test_each_piece_of_advice_has_a_test_or_a_reason():
    """Add a test to ``tests/process/advice``, and a row to ``FOLLOWED``."""
    assert [message for message in messages() if not any(matches(row, message) for row in ROWS)] == []


def test_each_row_names_one_message():
    assert [row for row in ROWS if sum(matches(row, message) for message in messages()) != 1] == []


def test_each_named_test_exists():
    named = [each.split("::") for each in FOLLOWED]
    assert [test for file, test in named if f"\ndef {test}(" not in (TESTS / "process" / file).read_text()] == []


def test_advice_is_found_across_lines_but_not_in_docstrings_or_help_texts():
    source = """
'Delete the file.'
parser.switch("all", "Delete the keys.")
log.info("failed to delete the key")
log.warning("a copy", extra={"advice": "If it is a copy, empty "
    "it."})
raise RostraError(f"{file} is corrupt: remove {file}")
"""
    assert advice_in(source) == ["If it is a copy, empty it.", "{file} is corrupt: remove {file}"]
