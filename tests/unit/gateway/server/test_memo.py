"""A request is recognized without the parser only if the parser would read the same."""

import pytest

from rostra.gateway.server.memo import MAX_HEAD_BYTES, MAX_HEADS, Memo
from rostra.gateway.server.router import Head

HEADERS = b"Host: test\r\nContent-Length: 5"
BY_NAME = {"host": "test", "content-length": "5"}


def write(line: bytes = b"PUT /v1/kv/a HTTP/1.1", headers: bytes = HEADERS, body: bytes = b"value") -> bytes:
    return line + b"\r\n" + headers + b"\r\n\r\n" + body


@pytest.fixture
def known() -> Memo:
    writes = Memo(Head)
    writes.remember(write(), BY_NAME)
    return writes


def test_another_write_with_the_same_headers_is_recognized(known: Memo) -> None:
    assert known.find(write(b"DELETE /v1/kv/b/c?cas=7&x=%20 HTTP/1.1", body=b"\r\n\r\n!")) == (
        Head("DELETE", b"/v1/kv/b/c?cas=7&x=%20", BY_NAME),
        b"\r\n\r\n!",
    )


@pytest.mark.ci
@pytest.mark.parametrize(
    "data",
    [
        write(body=b"valu"),
        write(body=b"value\r\n"),
        write() + write(),
        write(headers=b"Host: test\r\nContent-Length: 05"),
        write(headers=HEADERS + b"\r\nOrigin: x"),
        write(b"PUT /v1/kv/a HTTP/1.0"),
        write(b"POST /v1/kv/a HTTP/1.1"),
        write(b"PUT /v1/kv/%61 HTTP/1.1"),
        write(b"PUT /v1/kv/a b HTTP/1.1"),
        write(b"PUT  /v1/kv/a HTTP/1.1"),
        write(b"PUT /v1/kv/a#b HTTP/1.1"),
        write(b"PUT http://test/v1/kv/a HTTP/1.1"),
        write(b"PUT /v1/kv/a HTTP/1.1\nX: y"),
        write(b"PUT /v1/kv/" + b"a" * MAX_HEAD_BYTES + b" HTTP/1.1"),
        b"PUT ",
        b"PUT /v1/kv/a HTTP/1.1\r\nHost: te",
    ],
)
def test_what_is_not_plain_is_parsed(known: Memo, data: bytes) -> None:
    assert known.find(data) is None


def test_what_the_parser_must_see_each_time_is_not_remembered() -> None:
    known = Memo(Head)
    for headers, by_name, body in (
        (b"X: " + b"a" * MAX_HEAD_BYTES, {"x": "a" * MAX_HEAD_BYTES}, b""),
        (b"Content-Length: 1", {"content-length": "1"}, b"a\r\n"),  # the parser ignores an empty line behind the body
        (b"Expect: 100-continue\r\nContent-Length: 1", {"expect": "100-continue", "content-length": "1"}, b"a"),
        (b"Transfer-Encoding: chunked", {"transfer-encoding": "chunked"}, b""),
    ):
        known.remember(write(headers=headers, body=body), by_name)
        assert known.find(write(headers=headers, body=body)) is None, headers


def test_the_values_of_trace_headers_may_differ() -> None:
    known, form = Memo(Head), b"Traceparent: %b\r\n" + HEADERS + b"\r\nX-Request-ID: %b"
    known.remember(write(headers=form % (b"1", b"a")), BY_NAME | {"traceparent": "1", "x-request-id": "a"})
    assert known.find(write(headers=form % (b"22", b"b"))) == (
        Head("PUT", b"/v1/kv/a", BY_NAME | {"traceparent": "22", "x-request-id": "b"}),
        b"value",
    )
    for odd in (b"", b"a b", b"a\nContent-Length: 9", b"a\r\nOrigin: x", b"a\rb", b"\xff", b"a\r\nX-Request-ID: b"):
        assert known.find(write(headers=form % (b"1", odd))) is None, odd
    twice = HEADERS + b"\r\nx-request-id:a\r\nX-Request-Id: %b"
    known.remember(write(headers=twice % b"a"), BY_NAME | {"x-request-id": "a"})
    assert known.find(write(headers=twice % b"b")) is None


def test_the_memo_is_bounded() -> None:
    known = Memo(Head)
    for number in range(MAX_HEADS + 10):
        known.remember(write(headers=b"X: %d" % number, body=b""), {"x": str(number)})
    assert len(known._headers) == 10
