"""A new server is refused until it has stored its own record."""

from types import SimpleNamespace

from rostra.errors import PermissionDenied, Unavailable
from tests.support.virtual_time import skip

from .site import Site, new_file

REFUSAL = PermissionDenied("n1 is not a member of the cluster: it was removed, or its credential has expired")


async def test_the_first_refusal_after_a_long_wait_for_a_leader_is_no_warning(tmp_path, caplog, monkeypatch):
    server = await Site(tmp_path).server.begin(new_file())
    errors = [Unavailable("No cluster leader"), REFUSAL, REFUSAL, REFUSAL]

    async def ask(*_):
        raise errors.pop(0)

    server.ask = ask
    await server.reporter.report()
    server.reporter._report_failures._warn_at = 0.0  # the wait has lasted longer than the patience
    await server.reporter.report()
    assert (len(errors), caplog.text) == (2, "")

    for module in ("reporter", "outcomes"):
        monkeypatch.setattr(f"rostra.agent.admission.{module}.FAILURE_GRACE_S", -1.0)
    await server.reporter.report()
    assert caplog.records[-1].reason is REFUSAL


async def test_the_wait_for_the_bootstrap_is_silent_only_for_a_minute(tmp_path):
    reporter = (await Site(tmp_path).server.begin(new_file())).reporter
    reporter._view = SimpleNamespace(live_servers=[SimpleNamespace(tags={"expect": "3"})])
    assert reporter._is_bootstrapping(Unavailable("No cluster leader"))
    await skip(61)
    assert not reporter._is_bootstrapping(Unavailable("No cluster leader"))
