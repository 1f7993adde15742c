"""JSON Web Tokens. ``tests/interop/gateway/test_logins_against_consul.py`` compares the claims with Consul."""

import base64
import contextlib
import hmac
import json
import warnings
from itertools import product
from typing import Any

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from hypothesis import given
from hypothesis import strategies as st

from rostra.catalog.acl.logins.keys import Key, read_key_set
from rostra.catalog.acl.logins.settings import JwtSettings
from rostra.catalog.acl.logins.web_tokens import MAX_LENGTH, check_claims, identity_from_claims, key_id_of, read_claims
from rostra.common.filters.selectors import UnknownValue
from rostra.errors import PermissionDenied

from .credentials import CURVE, ED25519, RSA, STRANGER, pem, signed

KEYS = [Key(CURVE.public_key()), Key(RSA.public_key())]
ALL = JwtSettings().algorithms


def encoded(part: bytes) -> str:
    return base64.urlsafe_b64encode(part).rstrip(b"=").decode()


def read(token: str) -> dict[str, Any]:
    key_id_of(token)
    return read_claims(token, KEYS, ALL)


def test_a_token_is_read_with_any_of_the_keys() -> None:
    assert read_claims(signed({"a": 1}), KEYS, ALL) == {"a": 1}
    assert read_claims(signed({"a": 1}, RSA, "PS384"), KEYS, ALL) == {"a": 1}
    with pytest.raises(PermissionDenied, match="no known key"):
        read_claims(signed({"a": 1}), KEYS, ["RS256"])


@pytest.mark.parametrize(("key", "algorithm"), [(CURVE, "ES256"), (RSA, "RS256"), (RSA, "PS512"), (ED25519, "EdDSA")])
def test_a_token_is_verified_without_the_plain_keys_that_pyjwt_3_refuses(key, algorithm):
    token, keys = signed({"a": 1}, key, algorithm), [Key(each.public_key()) for each in (STRANGER, CURVE, RSA, ED25519)]
    with warnings.catch_warnings():
        warnings.filterwarnings("error", "Passing a key that is not")
        assert read_claims(token, keys, ALL) == {"a": 1}
    for signature in (b"", b"x", b"\xff" * 64, b"\xff" * 256):
        with pytest.raises(PermissionDenied, match="no known key"):
            read_claims(f"{token.rpartition('.')[0]}.{encoded(signature)}", keys, ALL)


@pytest.mark.parametrize("error", [TypeError, ValueError, KeyError, jwt.InvalidKeyError, jwt.InvalidAlgorithmError, jwt.DecodeError])
def test_an_error_of_the_library_is_not_a_bad_signature(monkeypatch, error):
    def changed(*arguments):
        raise error("the library has changed")

    monkeypatch.setattr(jwt.PyJWS, "decode_complete", changed)
    with pytest.raises((error, PermissionDenied), match="the library has changed"):
        read(signed({"a": 1}))


@pytest.mark.filterwarnings("ignore:The RSA key is 1024 bits")
def test_a_short_rsa_key_verifies_nothing() -> None:
    short = rsa.generate_private_key(65537, 1024)
    with pytest.raises(PermissionDenied, match="no known key"):
        read_claims(signed({"a": 1}, short, "RS256"), [Key(short.public_key())], ALL)


def test_a_public_key_is_no_secret_for_a_symmetric_signature() -> None:
    """The classical confusion: HS256 with the text of a public key, or a secret in a set of keys."""
    header, claims = encoded(b'{"alg":"HS256"}'), encoded(b'{"iat":1}')
    for secret in (pem(CURVE).encode(), pem(RSA).encode()):
        token = f"{header}.{claims}.{encoded(hmac.digest(secret, f'{header}.{claims}'.encode(), 'sha256'))}"
        with pytest.raises(PermissionDenied, match="no known key"):
            read_claims(token, KEYS, [*ALL, "HS256"])
    assert read_key_set({"keys": [{"kty": "oct", "k": encoded(b"x" * 64), "alg": "HS256"}, 5, {"kty": "EC"}]}).keys == []


@given(st.one_of(st.text(), st.binary().map(encoded), st.lists(st.binary().map(encoded), min_size=3, max_size=3).map(".".join)))
def test_whatever_is_no_token_is_refused(text: str) -> None:
    with pytest.raises(PermissionDenied):
        read(text)


@pytest.mark.parametrize("header", [b"[" * 20_000, b'{"alg":' + b"9" * 5000 + b"}", b'{"alg":{}}', b'{"alg":"ES256","kid":5}', b"null"])
def test_a_strange_header_is_refused(header: bytes) -> None:
    token = f"{encoded(header)}.{encoded(b'{}')}.{encoded(b'x' * 64)}"
    with pytest.raises(PermissionDenied):
        read(token)
    with pytest.raises(PermissionDenied, match="longer than"):
        key_id_of("a" * (MAX_LENGTH + 1))


@pytest.mark.parametrize("number", [b"1e999", b"-1e999", b"Infinity", b"NaN"])
def test_a_claim_that_is_not_finite_is_refused(number):
    with pytest.raises(PermissionDenied, match="not a JSON object"):
        read(jwt.PyJWS().encode(b'{"user": %s}' % number, jwt.Key.load(CURVE, "ES256"), "ES256"))


@given(
    st.dictionaries(
        st.sampled_from(["exp", "nbf", "iat", "iss", "aud", "user"]),
        st.recursive(
            st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(),
            lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
            max_leaves=5,
        ),
    )
)
def test_claims_of_any_type_are_accepted_or_refused(claims: dict[str, object]) -> None:
    settings = JwtSettings(issuer="a", audiences=("b",), claims={"user": "user", "/aud/0": "x"}, list_claims={"aud": "aud"})
    with contextlib.suppress(PermissionDenied):
        check_claims(json.loads(json.dumps(claims)), settings, 1e9)
    try:
        identity = identity_from_claims(claims, settings)
    except PermissionDenied:
        return
    assert all(isinstance(identity["value"][name], str) for name in identity["value"])


NESTED = {"g": ["a", {"b": [7]}], "a/b": {"m~n": "escaped", "~1": "once"}, "": {"": "empty"}, "o": {"0": "key"}, "s": "text", "n": None}


@pytest.mark.parametrize(
    ("pointer", "value"),
    [
        ("/g/0", "a"), ("/g/1/b/0", "7"), ("/a~1b/m~0n", "escaped"), ("/a~1b/~01", "once"), ("//", "empty"), ("/o/0", "key"),
        ("/g/2", None), ("/g/2/x", None), ("/absent/0", None), ("/n/0", None), ("g/0", None),
    ],
)  # fmt: skip
def test_a_pointer_follows_objects_and_lists(pointer: str, value: str | None) -> None:
    identity = identity_from_claims(NESTED, JwtSettings(claims={pointer: "x"}, list_claims={pointer: "x"}))
    assert identity == ({"value": {}, "list": {}} if value is None else {"value": {"x": value}, "list": {"x": (value,)}})


@pytest.mark.parametrize(
    "pointer", ["/s/0", "/g/0/x", "/g/b", "/g/-", "/g/-1", "/g/00", "/g/+0", "/g/", "/g/" + "9" * 5000, "far", "/far/0"]
)
def test_a_claim_that_cannot_be_followed_is_not_absent(pointer: str) -> None:
    identity = identity_from_claims(
        {**NESTED, "_claim_names": {"far": "src1"}}, JwtSettings(claims={pointer: "x"}, list_claims={pointer: "x"})
    )
    for part in identity.values():
        with pytest.raises(UnknownValue, match="cannot be read"):
            part.get("x")


@pytest.mark.parametrize("value", [False, [], {}, ""])
@pytest.mark.parametrize("name", ["exp", "nbf"])
def test_an_empty_value_of_another_type_is_no_absent_time(name: str, value: object) -> None:
    with pytest.raises(PermissionDenied, match=f"{name} is not a valid timestamp"):
        check_claims({"iat": 1e9, name: value}, JwtSettings(), 1e9)


def test_a_key_of_a_set_counts_by_its_public_members_unless_its_private_part_is_published() -> None:
    public, private = (jwt.algorithms.RSAAlgorithm.to_jwk(key, as_dict=True) for key in (RSA.public_key(), RSA))
    odd = [{**public, "alg": "none", "kid": None, "use": ""}, {**public, "alg": {}}]
    assert read_key_set({"keys": [private, {**public, "use": "enc"}, {"kty": []}, *odd]}).keys == [Key(RSA.public_key())] * 2


@pytest.mark.parametrize(("key", "algorithm"), [(RSA, "RS256"), (CURVE, "ES256"), (ED25519, "EdDSA")])
def test_a_strange_member_makes_only_its_own_key_unreadable(key, algorithm):
    good = jwt.get_algorithm_by_name(algorithm).to_jwk(key.public_key(), as_dict=True)
    members = {"crv", "n", "e", "x", "y"}
    with_nulls = dict.fromkeys(members) | good
    for name, value in product(members & good.keys(), [None, 5, [], {}, "", "!", "\u00e4", "AA"]):
        found = read_key_set({"keys": [{**good, name: value, "kid": "bad"}, with_nulls]})
        assert (found.keys, list(found.unreadable)) == ([Key(key.public_key())], ["bad"])


@pytest.mark.parametrize("claims", [{"nbf": 400, "iat": 1000}, {"nbf": 1000, "iat": 400}])
def test_a_token_without_an_expiration_lasts_from_the_later_of_its_times(claims: dict[str, int]) -> None:
    check_claims(claims, JwtSettings(), 1210)
    with pytest.raises(PermissionDenied, match="expired"):
        check_claims(claims, JwtSettings(), 1211)
