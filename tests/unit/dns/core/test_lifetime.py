"""The cache lifetime of a response is read from its record headers."""

import dns.message
import dns.rrset
import pytest

from rostra.dns.core.wire import lifetime_s


def response(answers=(), authorities=()):
    message = dns.message.make_response(dns.message.make_query("a.example", "A"))
    for section, records in ((message.answer, answers), (message.authority, authorities)):
        section.extend(dns.rrset.from_text(owner, ttl, "IN", kind, data) for owner, ttl, kind, data in records)
    return message.to_wire()


def soa(ttl, minimum):
    return "example.", ttl, "SOA", f"ns.example. hostmaster.example. 1 2 3 4 {minimum}"


ALIASED = [("a.example.", 30, "CNAME", "b.test."), ("other.", 20, "A", "192.0.2.1")]
NAME_SERVER = ("example.", 1, "NS", "ns.example.")


@pytest.mark.parametrize(
    ("answers", "authorities", "expected"),
    [
        (ALIASED, [NAME_SERVER], 20),
        ([], [NAME_SERVER, soa(60, 7)], 7),
        ([], [soa(8, 60)], 8),
        ([], [NAME_SERVER], 0),
        ([("a.example.", 2**31, "A", "192.0.2.1")], [], 0),
    ],
)
def test_the_lifetime_is_the_smallest_ttl_or_that_of_the_soa_record(answers, authorities, expected):
    assert lifetime_s(response(answers, authorities)) == expected


def test_a_truncated_response_has_no_lifetime_and_a_corrupt_one_raises_no_error():
    for message in (response(ALIASED), response([], [soa(60, 7)])):
        for offset in range(len(message)):
            assert lifetime_s(message[:offset]) == 0
            for byte in (b"\0", b"\x3f", b"\x80", b"\xff"):
                assert 0 <= lifetime_s(message[:offset] + byte + message[offset + 1 :]) < 2**31
