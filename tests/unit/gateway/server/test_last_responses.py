"""The limit of the cache of last responses."""

from rostra.gateway.http.response import HttpResponse
from rostra.gateway.server.last_responses import KEY_BYTES, MAX_BYTES, LastResponses

QUARTER = HttpResponse(body=bytes(MAX_BYTES // 4 - KEY_BYTES))


def kept(cache, keys):
    return "".join(key for key in keys if cache.find(key, 1))


def test_the_oldest_response_makes_room_and_a_replaced_one_needs_none():
    cache = LastResponses()
    for key in "abcddddd":
        cache.store(key, 1, QUARTER)
    assert kept(cache, "abcd") == "abcd"
    cache.store("e", 1, QUARTER)
    cache.store("f", 1, HttpResponse(body=bytes(MAX_BYTES)))
    assert kept(cache, "abcdef") == "bcde"
