"""``rostra kv delete``: deletes one key, or all keys that start with a prefix."""

from collections.abc import Sequence

from rostra.cli.flags import Namespace, Parser, add_server_flags
from rostra.cli.http_api import Api
from rostra.cli.kv.key_store import KeyStore, key_argument
from rostra.cli.output import can_prompt, confirm, print_line, visible
from rostra.errors import BadRequest, Conflict


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "kv delete",
        """
        Deletes a key, or with -recurse all keys with the given prefix: "web" also matches "website", but "web/" does not. Without a prefix,
        -recurse deletes every key. On a terminal it prompts before it deletes all keys, or keys both inside and outside "web/".
        """,
        arguments="KEY_OR_PREFIX",
    )
    add_server_flags(parser)
    parser.switch("cas", "Delete only if the key's modify index equals -modify-index.")
    parser.unsigned("modify-index", "The modify index for -cas, as shown by kv get -detailed.")
    parser.switch("recurse", "Delete all keys with the prefix.")
    options = parser.parse(arguments)
    argument = key_argument(options.arguments)
    _check(options, argument.removeprefix("/"))
    store = KeyStore(Api(options))
    key = store.name_of(argument, is_prefix=options.recurse)
    if options.recurse:
        if can_prompt() and (prompt := _confirmation_prompt(store, key)) and not confirm(prompt):
            raise Conflict("Nothing was deleted")
        store.delete(key, {"recurse": ""}, f"Error! Did not delete prefix {key}")
        print_line(f"Success! Deleted keys with prefix: {key}")
        return
    if options.cas:
        refusal = f"Error! Did not delete key {key}"
        if not store.delete(key, {"cas": str(options.modify_index)}, refusal):
            raise Conflict(f"{refusal}: CAS failed")
    else:
        store.delete(key, doing=f"deleting key {key}")
    print_line(f"Success! Deleted key: {key}")


def _check(options: Namespace, key: str) -> None:
    if not key and not options.recurse:
        raise BadRequest("Error! Missing KEY argument")
    if options.cas and not options.modify_index:
        raise BadRequest("Must specify -modify-index with -cas!")
    if options.cas and options.recurse:
        raise BadRequest("Cannot specify both -cas and -recurse!")
    if options.modify_index and not options.cas:
        raise BadRequest("Cannot specify -modify-index without -cas!")


def _confirmation_prompt(store: KeyStore, prefix: str) -> str:
    """Returns the prompt before a recursive delete, or an empty string if none is needed.

    A prompt is needed for the empty prefix, and if a prefix such as "web" matches both keys under "web/" and other keys.
    """
    if not prefix:
        return "This deletes every key of the datacenter. Go on?"
    names = [] if prefix.endswith("/") else store.names(prefix, "/")
    others = [visible(name) for name in names if name not in (prefix, f"{prefix}/")]
    if f"{prefix}/" not in names or not others:
        return ""
    more = f" and {len(others) - 1} more" if len(others) > 1 else ""
    return f"This also deletes {others[0]}{more}: without a trailing slash, the prefix {prefix} also matches other keys. Continue?"
