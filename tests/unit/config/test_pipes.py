"""A configuration file that is a pipe, as with ``-config-file <(…)``."""

import os

from rostra.config import load


def dns_port(file):
    return load(["-dev", "-config-format=hcl", f"-config-file={file}"], {}).settings.ports.dns


def test_the_settings_of_a_pipe_survive_the_admission_and_a_reload():
    reader, writer = os.pipe()
    os.write(writer, b"ports { dns = 8653 }")
    os.close(writer)
    with open(reader):
        assert [dns_port(f"/dev/fd/{reader}") for _ in range(2)] == [8653, 8653]


def test_an_emptied_file_loses_its_settings(tmp_path):
    (file := tmp_path / "agent.hcl").write_text("ports { dns = 8653 }")
    assert dns_port(file) == 8653
    file.write_text("")
    assert dns_port(file) == 8600
