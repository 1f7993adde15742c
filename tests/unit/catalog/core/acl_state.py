"""A catalog state with ACL records."""

import pytest

from rostra.common.model.access import BeginAccess, Link, Policy, Role, SetAccess, Token

from ..helpers import ID_1, ID_2, ID_3, Book

SECRET = "5e8eafc1-e142-2c85-5554-abf2665f6a3e"


@pytest.fixture
def book() -> Book:
    """With a policy, a role that has it, and a token with both."""
    book = Book()
    book.ok(BeginAccess())
    book.ok(SetAccess(Policy(ID_1, "p1", rules='key "a" { policy = "read" }'), create=True))
    book.ok(SetAccess(Role(ID_2, "r1", policies=(Link(ID_1),)), create=True))
    book.ok(SetAccess(Token(ID_3, SECRET, policies=(Link(ID_1),), roles=(Link(ID_2),)), create=True))
    return book
