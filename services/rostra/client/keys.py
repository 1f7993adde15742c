"""``client.keys``: reads, writes, watches and rolls back keys in the KV store."""

import json
import logging
from collections.abc import AsyncIterator
from typing import Final, cast

from rostra.client import history
from rostra.client.arguments import Moment, checked
from rostra.client.errors import BadAnswer, BadSetting, Conflict, Forbidden
from rostra.client.history import Dialogue
from rostra.client.http import Http, path_of_key
from rostra.client.key_settings import SettingsCache
from rostra.client.values import Anything, Difference, Entry, History, KeyChange, KnownSettings, Rollback, Version
from rostra.client.watching import Watcher, difference

log = logging.getLogger("rostra.client")

ANYTHING: Final = Anything.ANYTHING


class Keys:
    """``client.keys``. Slashes in keys are like those of paths, but a prefix is plain text: ``a/b`` matches ``a/bc`` too. A ``stale`` read
    needs no leader, and may be outdated."""

    def __init__(self, http: Http, settings: SettingsCache) -> None:
        self._http = http
        self._settings = settings

    @checked
    async def get(self, key: str, *, at: Moment | None = None, stale: bool = False, timeout: float | None = None) -> Entry | None:
        """Returns the entry, or None if there is no such key. ``at`` is an index or a time; it raises ``Conflict`` if the history does not
        reach back that far."""
        if at is not None:
            found, _ = await self._run(history.entries(key, False, at), timeout, stale)
            return next(iter(found), None)
        response = await self._http.request("GET", _path(key), _query(stale), timeout=timeout, accepted=(200, 404))
        return next(iter(response.each(Entry.from_json)), None)

    @checked
    async def list(self, prefix: str, *, stale: bool = False, timeout: float | None = None) -> tuple[Entry, ...]:
        """Returns all keys with the prefix, in order."""
        response = await self._http.request("GET", path_of_key(prefix), _query(stale, recurse=""), timeout=timeout, accepted=(200, 404))
        return response.each(Entry.from_json)

    @checked
    async def settings(self, prefix: str, *, strict: bool = False, timeout: float | None = None) -> KnownSettings:
        """Returns the values below the prefix as text, keyed by relative name. ``shop`` means ``shop/`` here. Call it for each use: only
        the first call queries the agent, and a watch keeps the values up to date. While the agent or its servers are unreachable, the last
        known values are returned, and so are those of keys that the token may no longer read. ``strict`` raises ``Forbidden`` if the token
        may not read every key below the prefix; without it, a warning is logged."""
        full_prefix = prefix if not prefix or prefix.endswith("/") else f"{prefix}/"
        found, is_old = await self._settings.get(full_prefix, self._http.timeout if timeout is None else timeout, strict=strict)
        if strict and found.is_filtered:
            raise Forbidden(f"settings under {full_prefix}: the token is not permitted to read all keys with this prefix", 403)
        return KnownSettings(found.by_name, is_old or bool(found.retained))

    @checked
    async def put(
        self, key: str, value: bytes | str, *, expected: Entry | Anything | None = ANYTHING, flags: int = 0, timeout: float | None = None
    ) -> bool:
        """Writes the key, encoding text as UTF-8, and returns whether it was written. With ``expected``, writes only if the key is still as
        ``get`` returned it; None means that the key must not exist. Such a write may raise ``OutcomeUnknown``: read the key again."""
        query = {"flags": str(flags)} if flags else {}
        return await self._write("PUT", key, query, expected, cast(bytes, value), timeout)

    @checked
    async def delete(self, key: str, *, expected: Entry | Anything | None = ANYTHING, timeout: float | None = None) -> bool:
        """Deletes the key. With ``expected``, only if it is still as ``get`` returned it; returns whether it is gone."""
        return await self._write("DELETE", key, {}, expected, b"", timeout)

    @checked
    async def delete_all(self, prefix: str, *, timeout: float | None = None) -> None:
        """Deletes all keys with the prefix, which must not be empty."""
        await self._http.request("DELETE", _path(prefix), {"recurse": ""}, timeout=timeout)

    @checked
    async def history(self, key: str, *, recurse: bool = False, timeout: float | None = None) -> History:
        """Returns the versions of the key, or with ``recurse`` of all keys with that prefix. Raises ``Conflict`` if it has no history."""
        found, _ = await self._run(history.versions(key, recurse, {}), timeout)
        return History(tuple(map(Version.from_json, found["Versions"])), found["CompleteFrom"])

    @checked
    async def diff(
        self, key: str, *, since: Moment | None = None, until: Moment | None = None, recurse: bool = False, timeout: float | None = None
    ) -> tuple[Difference, ...]:
        """Returns what changed between two moments; ``until`` is now by default. Without ``since``, returns the change at ``until``, or the
        last change."""
        return await self._run(history.diff(key, recurse, since, until), timeout)

    @checked
    async def rollback(
        self, key: str, to: Moment, *, recurse: bool = False, partial: bool = False, timeout: float | None = None
    ) -> Rollback:
        """Restores the keys' values and flags from that moment, and deletes newer keys. Raises ``Conflict`` at a key that is locked or
        modified concurrently. ``partial`` allows several transactions, and skipping keys that cannot be read or named."""
        rollback, steps, risks = await self._run(history.plan(key, recurse, to), timeout)
        if not steps and (warning := history.future_warning(to)):
            log.warning("nothing was rolled back: %s", warning)
        if risks and not partial:
            raise Conflict(f"{'; '.join(risks)}. Nothing was changed; pass partial=True to proceed", 409)
        for number in range(len(steps)):
            await self._run(history.apply(steps, number), timeout)
        return rollback

    @checked
    async def watch(self, prefix: str, *, stale: bool = False) -> AsyncIterator[KeyChange]:
        """Yields the current keys with the prefix, then each change, indefinitely. If the agent is unreachable, it waits and resumes with
        what has changed."""
        watcher = Watcher(self._http, path_of_key(prefix), _query(stale, recurse=""))
        last: dict[str, Entry] | None = None
        while True:
            response = await watcher.next()
            now = {entry.key: entry for entry in response.each(Entry.from_json)}
            if now != last:
                added, updated, removed = difference(last or {}, now)
                last = now
                yield KeyChange(tuple(now.values()), added, updated, removed, response.index)

    @checked
    async def watch_one(self, key: str, *, stale: bool = False) -> AsyncIterator[Entry | None]:
        """Like ``watch``, for a single key. Yields None while the key does not exist."""
        watcher = Watcher(self._http, _path(key), _query(stale))
        while True:
            yield next(iter((await watcher.next()).each(Entry.from_json)), None)

    async def _run[Result](self, dialogue: Dialogue[Result], timeout: float | None, stale: bool = False) -> Result:
        """Runs an operation from ``history``: sends each request that it yields, and returns its result. ``timeout`` applies to each
        request."""
        response = None
        while True:
            try:
                method, path, query, body = dialogue.send(response)
            except StopIteration as end:
                return cast(Result, end.value)
            except (LookupError, TypeError, json.JSONDecodeError) as error:
                raise BadAnswer(f"unexpected response, not from rostra's HTTP API: {error!r}") from None
            response = await self._http.request(
                method, path, _query(stale, **query), body, timeout=timeout, is_repeatable=method == "GET", accepted=history.ACCEPTED
            )

    async def _write(
        self, method: str, key: str, query: dict[str, str], expected: Entry | Anything | None, value: bytes, timeout: float | None
    ) -> bool:
        if not isinstance(expected, Anything):
            query["cas"] = str(expected.index if expected else 0)
        response = await self._http.request(method, _path(key), query, value, timeout=timeout, is_repeatable="cas" not in query)
        return response.json() is True


def _query(stale: bool, **more: str) -> dict[str, str]:
    return {**more, "stale": ""} if stale else more


def _path(key: str) -> str:
    if not key:
        raise BadSetting("the key must not be empty")
    return path_of_key(key)
