"""``rostra kv put``: writes a key, optionally with check-and-set or as a lock operation."""

from collections.abc import Sequence

from rostra.cli.files import data_of
from rostra.cli.flags import Namespace, Parser, add_server_flags
from rostra.cli.http_api import Api
from rostra.cli.kv.key_store import WRITING, KeyStore, has_hidden_characters
from rostra.cli.output import print_line
from rostra.common.text.base64_text import decode_base64
from rostra.errors import BadRequest, Conflict


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "kv put",
        """
        Writes a key. The data is the value itself, @FILE for the content of a file, or - for standard input; without it the value is empty.
        Flags must come before the key: the argument after it is the data, even if it starts with a dash.

            rostra kv put redis/config/connections 5

            rostra kv put -cas -modify-index=844 redis/config/connections 6
        """,
        arguments="KEY [DATA]",
        has_data=True,
    )
    add_server_flags(parser)
    parser.switch("acquire", "Acquire the lock on the key for the session, unless another session holds it.")
    parser.switch("base64", "Decode the data from base64 before storing it.")
    parser.switch("cas", "Write only if the key's modify index equals -modify-index.")
    parser.unsigned("flags", "A number to store with the value, for your own use.")
    parser.unsigned(
        "modify-index", "The modify index for -cas, as shown by kv get -detailed. 0 means that the key must not exist.", default=None
    )
    parser.switch("release", "Release the lock on the key. The session must hold it.")
    parser.value("session", "The ID of the session for -acquire and -release.", metavar="id")
    options = parser.parse(arguments)
    key, value = _key_and_value(options)
    condition, doing, refusal, done = _condition(options, key)
    query = {**condition, **({"flags": str(options.flags)} if options.flags else {})}
    store = KeyStore(Api(options))
    if has_hidden_characters(key) and store.get(key) is None:
        raise BadRequest(f"{WRITING}: Invalid key. Key must not contain non-printable characters: {key!r}")
    if not store.put(key, value, query, doing).is_done:
        raise Conflict(refusal)
    print_line(done)


def _key_and_value(options: Namespace) -> tuple[str, bytes]:
    if not options.arguments:
        raise BadRequest("Error! Missing KEY argument")
    key, *data = options.arguments
    if len(data) > 1:
        raise BadRequest(f"Error! Too many arguments (expected 1 or 2, got {len(options.arguments)})")
    value = data_of(data[0]) if data else b""
    if options.base64:
        try:
            value = decode_base64(_strip_base64_spaces(value))
        except ValueError as error:
            raise BadRequest(f"Error! Cannot base 64 decode data: {error}") from None
    if key.startswith("/"):
        raise BadRequest(f"{WRITING}: Invalid key. Key must not begin with a '/': {key}")
    return key, value


def _strip_base64_spaces(text: bytes) -> bytes:
    """Removes the spaces that a shell leaves when it joins lines of base64.

    If any space is not between complete groups of four characters, the text is returned unchanged, because it is probably not base64.
    """
    words = text.translate(None, b"\r\n").split()
    return text if any(len(word) % 4 for word in words) else b"".join(words)


def _condition(options: Namespace, key: str) -> tuple[dict[str, str], str, str, str]:
    """Returns the query parameters of the condition, and three messages: for a failed request, for an unmet condition, and for success."""
    if options.cas and options.modify_index is None:
        raise BadRequest("Must specify -modify-index with -cas!")
    if (options.acquire or options.release) and not options.session:
        raise BadRequest("Error! Missing -session (required with -acquire and -release)")
    if options.cas:
        doing = f"Error! Did not write to {key}"
        return {"cas": str(options.modify_index)}, doing, f"{doing}: CAS failed", f"Success! Data written to: {key}"
    if options.acquire:
        return {"acquire": options.session}, WRITING, "Error! Did not acquire lock", f"Success! Lock acquired on: {key}"
    if options.release:
        return {"release": options.session}, WRITING, "Error! Did not release lock", f"Success! Lock released on: {key}"
    return {}, WRITING, WRITING, f"Success! Data written to: {key}"
