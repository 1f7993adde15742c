"""Each list of the public gRPC API has pages or parts, or a bound that is stated here."""

import importlib
from importlib.resources import files
from pathlib import PurePath

from google.protobuf import descriptor_pool

from rostra.cli.commands.proto import INTERNAL_FILES
from rostra.common.listener.who_may_call import ListenerKind, offered
from rostra.common.rpc.pages import CLIENT_BYTES
from rostra.xds import endpoints

SERVERS = "an entry for each server"
ASKED = "an entry for each item of the request"
CONSOLE = "a window of at most 1,000 rows"
OTHER_WAYS = {
    "GossipService.WatchMembers": "parts of 512 members, always",
    "KeyValueService.ListKeyValues": "parts, always",
    "KeyValueService.WatchKeys": "parts, always",
    "KeyValueService.StreamTransaction": "parts, always",
    "KeyValueService.ListKeyVersions": "pages of 2 MiB, always",
    "KeyValueService.GetKeys": "at most 2 MiB; the caller asks again for the keys without a result",
    "KeyValueService.Transact": "at most 2 MiB; StreamTransaction has parts",
    "KeyValueService.ListHistoryPrefixes": "at most 256 prefixes of 1 KiB",
    "EventService.WatchEvents": "the last 256 events, each of which has fitted into a packet of gossip",
    "CatalogService.ListDatacenters": SERVERS,
    "CatalogService.GetAutopilot": SERVERS,
    "CatalogService.GetServers": SERVERS,
    "ConsensusService.GetStatus": SERVERS,
    "GossipService.GetStatus": "an entry for each pool",
    "NodeService.ListProcesses": "an entry for each process of the node",
    "SessionService.RenewSessions": ASKED,
    "AclService.ExplainAcl": ASKED,
    "AgentService.RegisterService": ASKED,
    "DnsService.Explain": ASKED,
    "AgentService.DeregisterService": "the IDs of the checks of one instance",
    "AgentService.Reload": "names of settings",
    "AclService.ResolveAclToken": "the policies and roles of one token",
    "AclService.ListTokenUses": "at most 1,000 uses, and the number of the others",
    "AclService.SetAclRecord": "the warnings about one record",
    "AclService.ListOidcMethods": "two names for each provider of sign-on",
    "AclService.RemoveAdmittedNode": "the names of the services of one node",
    "SecretsService.ListSecretHolders": "a short entry for each admitted node, and each token or auth method that can read secrets",
    "LinkService.ListLinks": "a short entry for each link, and the number of links is limited",
    "LinkService.InviteLink": "the warnings about one invitation",
    "DnsService.Query": "a DNS message has at most 64 KiB",
    "ConsoleService.GetOverview": "at most 100 entries in each list",
    "ConsoleService.CountUnrunChecks": "a short entry for each of at most 4,096 replicas",
    "ConsoleService.Find": "at most 100 hits",
    "ConsoleService.GetServiceHistory": "the steps of one chart",
    "ConsoleService.GetNodeImpact": "a name and three numbers for each service of one node",
    "ConsoleService.ListServiceHealth": CONSOLE,
    "ConsoleService.ListNodeHealth": CONSOLE,
    "ConsoleService.ListInstances": CONSOLE,
    "ConsoleService.ListChanges": CONSOLE,
    "ConsoleService.ListLocks": CONSOLE,
}


def public_methods():
    for file in files("rostra.v1").iterdir():
        if file.name.endswith(".proto"):
            importlib.import_module(f"rostra.v1.{PurePath(file.name).stem}_pb2")
    for path in offered(ListenerKind.GRPC_PORT):
        if path.startswith("/rostra.v1."):
            method = descriptor_pool.Default().FindMethodByName(path[1:].replace("/", "."))
            if PurePath(method.containing_service.file.name).name not in INTERNAL_FILES:
                yield method


def has_list(message):
    return any(field.is_repeated and not (field.message_type and field.message_type.GetOptions().map_entry) for field in message.fields)


def follows_convention(method):
    asked, answered = ({"in_parts"}, "more") if method.server_streaming else ({"paged", "after"}, "next")
    return asked <= set(method.input_type.fields_by_name) and answered in method.output_type.fields_by_name


def test_each_public_list_has_pages_or_parts_or_a_stated_bound():
    methods = {method.full_name.removeprefix("rostra.v1."): method for method in public_methods()}
    without = {name for name, method in methods.items() if has_list(method.output_type) and not follows_convention(method)}
    assert without - OTHER_WAYS.keys() == set()
    assert [name for name in OTHER_WAYS if follows_convention(methods[name])] == []


def test_the_most_endpoints_of_xds_fit_into_a_message():
    longest = endpoints._encode((":".join(["ffff"] * 8), 65535), endpoints.DRAINING, endpoints.MAX_WEIGHT)
    assert len(longest) * endpoints.MAX_ENDPOINTS < CLIENT_BYTES
