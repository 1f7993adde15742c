"""Entries of ``retry_join`` that find addresses: their syntax, their programs, and that nothing shows their secrets."""

import random
import sys
from collections.abc import Sequence

import pytest

from rostra.common.programs.look_ups import LookUp, read_look_up
from rostra.config import load
from rostra.config.effective import as_json, as_text
from rostra.errors import ConfigError, Unavailable
from rostra.gossip.auto_join import finder
from rostra.gossip.joining import MAX_AUTO_JOIN_ADDRESSES, JoinResult, RetryJoin, join_with_retries

AWS = "provider=aws tag_key=a tag_value=b"


def test_values_may_be_quoted() -> None:
    entry = read_look_up(r' label_selector="app=a, b in (\"c\")"   provider=k8s namespace= ')
    assert (entry.provider, entry.pairs) == ("k8s", {"label_selector": 'app=a, b in ("c")', "namespace": ""})
    assert read_look_up("exec=find 'a b' --c=d").args == ("find", "a b", "--c=d")


@pytest.mark.parametrize(
    ("flags", "problem"),
    [
        (["-retry-join=provider=gce credentials=s3cret"], '"exec=gcloud compute'),
        (["-retry-join=provider=linode api_token=s3cret"], '"exec=/usr'),
        (["-retry-join=secret_access_key=s3cret"], "specify a provider"),
        (["-retry-join=provider=aws s3cret"], "pair 2 is not key=value"),
        (["-retry-join=provider=aws a=s3cret a=b"], "pair 3 has a duplicate key"),
        (["-retry-join=provider=aws secret_access_key=s3cret"], "requires tag_key and tag_value"),
        ([f"-retry-join={AWS} secret_access_key=s3cret"], "both access_key_id and"),
        ([f"-retry-join={AWS} addr_type=s3cret"], "addr_type must be one of"),
        ([f"-retry-join-wan={AWS}"], "rostra[aws]"),
        (["-retry-join=provider=k8s kubeconfig=s3cret"], "rostra[k8s]"),
        (["-retry-join=exec=find 's3cret"], "unterminated quote"),
        (["-retry-join=exec=KEY=s3cret find"], "without a shell"),
        (["-retry-join", "exec=find", "s3cret"], "unexpected argument"),
        (["-join=exec=find s3cret"], "only in retry_join"),
    ],
)
def test_a_mistake_is_named_without_the_entry(flags: list[str], problem: str, monkeypatch: pytest.MonkeyPatch) -> None:
    for library in ("botocore", "yaml"):
        monkeypatch.setitem(sys.modules, library, None)  # as if it were not installed
    with pytest.raises(ConfigError) as caught:
        load(["-dev", *flags], {})
    (found,) = caught.value.problems
    assert problem in found
    assert "s3cret" not in found


def test_the_settings_keep_an_entry_and_show_only_its_kind() -> None:
    variables = {"ROSTRA_RETRY_JOIN": '10.0.0.1,provider=k8s lable_selector="s3cret,b"'}
    result = load(["-dev", "-retry-join=exec=find s3cret", "-retry-join=exec=find {{x}}", '-retry-join={{ "10.0.0.2" }}'], variables)
    fixed, provider, *commands, template = result.settings.join.retry_join
    assert (fixed, template) == ("10.0.0.1", "10.0.0.2")
    assert provider == LookUp("k8s", pairs={"lable_selector": "s3cret,b"})
    assert commands == [LookUp("exec", ("find", "s3cret")), LookUp("exec", ("find", "{{x}}"))]
    assert 'did you mean "label_selector"' in str(result.warnings)
    assert "s3cret" not in as_text(result) + as_json(result) + repr(result)


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ("/nowhere", "failed to start: No such file or directory"),
        ("true", "no addresses found"),
        ("echo '{\"key\": 1}'", "invalid output: expected addresses separated by whitespace"),
        ("sh -c 'echo 10.0.0.1; echo wrong: $0 >&2; exit 3' s3cret-key", "exit status 3: wrong: <hidden>"),
        ("head -c 2000000 /dev/zero", "output exceeds the limit of 1048576 bytes"),
        ("sleep 600", "timed out after 0.01 s"),
    ],
)
async def test_a_failed_look_up_is_explained_and_counted(command: str, reason: str, monkeypatch: pytest.MonkeyPatch) -> None:
    if "sleep" in command:
        monkeypatch.setattr(finder, "TIME_LIMIT_S", 0.01)
    failures = finder.FAILURES.labels("lan", "exec")._value
    before = failures.get()
    with pytest.raises(Unavailable) as caught:
        await finder.Finder(read_look_up(f"exec={command}"), "lan").find()
    assert (str(caught.value), failures.get()) == (reason, before + 1)


async def test_each_attempt_looks_up_again_and_tries_some_of_what_it_finds() -> None:
    tried: list[Sequence[str]] = []

    async def join(addresses: Sequence[str]) -> list[JoinResult]:
        tried.append(addresses)
        return [JoinResult(address, "refused") for address in addresses]

    async def sleep(_: float) -> None: ...

    retry = RetryJoin(["fixed", read_look_up("exec=sh -c 'echo warning >&2; seq -f 10.0.0.%g 200'")], interval_s=1.0, attempts=2)
    with pytest.raises(Unavailable, match="after 2 attempts"):
        await join_with_retries(retry, join, "lan", random.Random(1), sleep)
    assert [len(each) for each in tried] == [1, MAX_AUTO_JOIN_ADDRESSES, 1, MAX_AUTO_JOIN_ADDRESSES]
    assert all(address.startswith("10.0.0.") for address in tried[1])
    assert set(tried[1]) != set(tried[3])
