"""Under a legacy locale, an agent passes on all text in UTF-8, and a key in a command keeps the bytes that were typed."""

import json
import os
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.deployment import dev_agent
from ..harness.program import this_rostra


@pytest.mark.parametrize(
    ("name", "charset", "word"), [("zh_CN", "GBK", "主库"), pytest.param("en_US", "ISO-8859-1", "é", marks=pytest.mark.ci)]
)
def test_programs_and_watches_get_utf8(tmp_path: Path, name: str, charset: str, word: str) -> None:
    if not Path("/usr/share/i18n/locales", name).exists():
        pytest.skip("needs Debian's package locales")
    subprocess.run(["localedef", "-f", charset, "-i", name, tmp_path / f"{name}.{charset}"], check=True)
    typed = os.fsdecode(word.encode(charset))
    note, plain = tmp_path / f"{word}.sh", tmp_path / "note.sh"
    for script in (note, plain):
        script.write_text(f'#!/bin/sh\nprintf %s "$2" > {tmp_path}/"$1"\n')
        script.chmod(0o755)
    settings = {
        "enable_local_script_checks": True,
        "check": {"name": "script", "args": [str(note), "check", word], "interval": "1s"},
        "retry_join": [f"exec={note} look-up {word}"],
        "watches": [
            {"type": "key", "key": "配置/a", "handler": f"cat > {tmp_path}/document; {note} handler {word}"},
            {"type": "nodes", "args": [str(note), "args", word]},
        ],
    }
    (tmp_path / "agent.json").write_bytes(json.dumps(settings, ensure_ascii=False).encode())
    fragment = f"""
        check {{ name = "typed" args = ["{plain}", "hcl-check", "{typed}!"] interval = "1s" }}
        retry_join = ["exec={plain} hcl-look-up {typed}!"]
        watches = [{{ type = "key" key = "{typed}/b" handler = "cat > {tmp_path}/typed; {plain} hcl-handler {typed}!" }}]
    """
    agent = dev_agent(tmp_path, f"-config-file={tmp_path}/agent.json", f"-retry-join=exec={plain} flag {typed}", f"-hcl={fragment}")
    program = this_rostra()
    agent.program = replace(program, environment={**program.environment, "LOCPATH": str(tmp_path), "LANG": f"{name}.{charset}"})
    expected = dict.fromkeys(("check", "look-up", "handler", "args", "flag"), word.encode())
    expected |= dict.fromkeys(("hcl-check", "hcl-look-up", "hcl-handler"), f"{word}!".encode())
    try:
        agent.start()
        agent.api.put("/v1/kv/配置/a", 1).raise_for_status()
        eventually(lambda: {each: (tmp_path / each).read_bytes() for each in expected} == expected, SOON_S)
        eventually(lambda: json.loads((tmp_path / "document").read_bytes())["Value"] == "MQ==", SOON_S)
        agent.api.put(f"/v1/kv/{word}/b", 3).raise_for_status()
        eventually(lambda: (json.loads((tmp_path / "typed").read_bytes()) or {}).get("Value") == "Mw==", SOON_S)
        agent.cli("kv", "put", typed, "2")
        assert json.loads(agent.cli("watch", "-type=key", f"-key={typed}"))["Value"] == "Mg=="
    finally:
        agent.stop()
