"""The gRPC examples, run as their users run them."""

import pytest

pytest.register_assert_rewrite(f"{__name__}.scenes")
