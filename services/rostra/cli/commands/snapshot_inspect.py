"""``rostra snapshot inspect``: verifies a backup, and shows its contents and what a restore would skip. Needs no agent.

In the metadata of a backup, "sealed" means encrypted, and the cluster secrets are the CA's key and the gossip keys. The *lineage* lists the
clusters from which this one descends through restores, and ends with its own ID. The reader's *findings* name the records that a restore
would skip or change, and ``unlisted`` counts further ones.
"""

import os
from collections import defaultdict
from collections.abc import Iterable, Sequence
from textwrap import indent
from typing import NamedTuple

import msgspec

from rostra.cli.flags import Parser
from rostra.cli.operations.snapshot_files import Source, add_key_flag, snapshot_file
from rostra.cli.output import opened, print_json, print_line, print_table, print_text
from rostra.common.backup.archive import CONSUL_STATE, META, SMALL_BYTES, ArchiveWriter, BadSnapshot, parse_consul_meta
from rostra.common.backup.reader import SnapshotReader
from rostra.common.backup.records import advised_first_index, identify
from rostra.common.model.access import AuthMethod, BindingRule, Policy, Role
from rostra.common.model.keys import KeyValue
from rostra.errors import BadRequest


class _Row(NamedTuple):
    name: str
    records: int
    size: int


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "snapshot inspect",
        """
        Verifies a snapshot that rostra or Consul saved. Shows what it contains, and lists the records that a restore would skip or change.
        FILE may be - for standard input, s3://BUCKET/KEY, a directory or an S3 prefix (selects its newest backup), or a state.bin with its
        meta.json in the data directory of a Consul server.
        """,
        arguments="FILE",
        arguments_max=1,
    )
    parser.value("format", "The output format.", default="pretty", choices=("pretty", "json"))
    parser.switch("kvdetails", "Also show the number and size of the keys, grouped by prefix.")
    parser.unsigned("kvdepth", "With -kvdetails: the number of path segments to group keys by, or 0 for all.", default=2)
    parser.value("kvfilter", "With -kvdetails: only keys with this prefix.")
    parser.switch(
        "rules", "Also show the policies with their rules, the roles, the auth methods and the binding rules. No secret is shown."
    )
    add_key_flag(parser)
    options = parser.parse(arguments)
    if not options.arguments:
        raise BadRequest("Missing FILE argument")
    path, reader = options.arguments[0], SnapshotReader()
    depth, prefix = options.kvdepth, os.fsencode(options.kvfilter)
    groups: defaultdict[bytes, list[int]] = defaultdict(lambda: [0, 0])
    acl_records: list[dict[str, str]] = []
    try:
        with snapshot_file(path, "Checking", options.key_file) as source:
            for record in reader.read(_wrap_in_archive(path, source) if os.path.basename(path) == CONSUL_STATE else source.parts):
                if options.kvdetails and isinstance(record, KeyValue) and record.key.startswith(prefix):
                    group = groups[b"/".join(record.key.split(b"/")[: depth or None])]
                    group[:] = group[0] + 1, group[1] + reader.record_size
                elif options.rules and isinstance(record, Policy | Role | AuthMethod | BindingRule):
                    acl_records.append(_describe_acl_record(record))
    except BadSnapshot as error:
        raise BadRequest(f"Error verifying snapshot: {error}") from None
    keys = sorted((_Row(name.decode(errors="backslashreplace"), *group) for name, group in groups.items()), key=lambda row: -row.size)
    show = _print_json if options.format == "json" else _print_tables
    show(reader, source, keys if options.kvdetails else None, acl_records if options.rules else None)


def _describe_acl_record(record: Policy | Role | AuthMethod | BindingRule) -> dict[str, str]:
    """Returns the fields that show what an ACL record permits.

    ``Name`` is the value for the ``-revive-*`` flags of a restore. The settings of an auth method are omitted, because they can contain
    secrets.
    """
    match record:
        case Policy():
            fields = {"ID": record.id, "Datacenters": ", ".join(record.datacenters), "Rules": record.rules}
        case Role():
            fields = {
                "ID": record.id,
                "Policies": ", ".join(link.name or link.id for link in record.policies),
                "ServiceIdentities": ", ".join(each.service for each in record.service_identities),
                "NodeIdentities": ", ".join(each.node for each in record.node_identities),
                "TemplatedPolicies": ", ".join(f"{each.template} {each.name}".strip() for each in record.templated_policies),
            }
        case AuthMethod():
            fields = {"Type": record.type}
        case BindingRule():
            fields = {
                "AuthMethod": record.auth_method,
                "Selector": record.selector,
                "BindType": record.bind_type,
                "BindName": record.bind_name,
            }
    kind, name = identify(record)
    return {"Kind": kind, "Name": name, "Description": record.description, **fields}


def _wrap_in_archive(path: str, state: Source) -> Iterable[bytes]:
    """Builds a snapshot archive from ``state.bin`` and ``meta.json``, which a Consul server stores as separate files."""
    with opened(os.path.join(os.path.dirname(path), META), "snapshot metadata") as file:
        meta, size = parse_consul_meta(file.read(SMALL_BYTES))
    if size != state.size:
        raise BadSnapshot(f"the snapshot is corrupt: its state has {state.size} bytes, not {size}")
    return ArchiveWriter(meta).consul_file(state.parts, size)


def _description(reader: SnapshotReader, source: Source) -> dict[str, int | str]:
    meta = reader.meta
    return {
        "ID": meta.id,
        "Size": reader.summary.size,
        "Index": meta.index,
        "Term": meta.term,
        "Version": meta.version,
        "Cluster": meta.cluster,
        **({"Continues": ", ".join(meta.lineage[:-1])} if meta.lineage[:-1] else {}),
        "Datacenter": meta.datacenter,
        "Time": meta.time,
        "Software": meta.software or "Consul",
        **({"Sealed": "yes"} if source.is_sealed else {}),
        **({"Secrets": "the authority's key and the gossip keys"} if meta.cluster_secrets else {}),
    }


def _types(reader: SnapshotReader) -> list[_Row]:
    return [_Row(name, kind.count, kind.size) for name, kind in reader.summary.records.items()]


def _print_tables(reader: SnapshotReader, source: Source, keys: list[_Row] | None, acl_records: list[dict[str, str]] | None) -> None:
    print_table([(name, str(value)) for name, value in _description(reader, source).items() if value != ""])
    for title, rows in (("Type", _types(reader)), ("Key Name", keys)):
        if rows is not None:
            print_line()
            print_table([(title, "Count", "Size"), *((row.name, str(row.records), str(row.size)) for row in rows)])
    for acl_record in acl_records or ():
        print_line(f"\n{acl_record['Kind'].capitalize()} {acl_record['Name']}")
        for field, text in acl_record.items():
            if text and field not in ("Kind", "Name"):
                print_line(f"  {field}:\n{indent(text.rstrip(), '    ')}" if field == "Rules" else f"  {field}: {text}")
    if reader.findings:
        print_text("".join(["\n", *(f"{each}\n" for each in reader.findings)]))
    if reader.unlisted:
        print_line(f"{reader.unlisted} more records are skipped or changed")
    if reader.is_from_consul:
        print_line(f"\nTo preserve the indexes, start the new cluster with raft_first_index = {advised_first_index(reader.meta.index)}")


def _print_json(reader: SnapshotReader, source: Source, keys: list[_Row] | None, acl_records: list[dict[str, str]] | None) -> None:
    def stats(rows: list[_Row]) -> list[dict[str, object]]:
        return [{"Name": row.name, "Count": row.records, "Sum": row.size} for row in rows]

    shown = {"Meta": _description(reader, source), "Stats": stats(_types(reader)), "TotalSize": reader.summary.size}
    if keys is not None:
        shown |= {"StatsKV": stats(keys), "TotalSizeKV": sum(row.size for row in keys)}
    if acl_records is not None:
        shown["Rules"] = acl_records
    print_json({**shown, "Findings": msgspec.to_builtins(reader.findings), "Unlisted": reader.unlisted})
