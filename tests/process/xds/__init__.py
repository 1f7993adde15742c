"""gRPC's own resolver with an agent as its control plane: real clients in processes of their own, and real servers."""

import pytest

pytest.register_assert_rewrite(f"{__name__}.scenes")
