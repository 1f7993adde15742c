"""The machines of the other tests: they reach each other's containers, and cannot change the real machine."""

from tests.support.waiting import eventually

from .podman import LIMIT_S, machines, with_podman

SETTINGS = "/proc/sys/kernel/panic /proc/sys/vm/overcommit_memory /sys/fs/cgroup /sys/fs/cgroup/*/"


@with_podman
def test_a_container_answers_another_machine_and_settings_are_read_only() -> None:
    with machines(2) as (one, two):
        assert one.run("sh", "-c", f"for path in {SETTINGS}; do [ ! -w $path ] || echo $path; done") == ""
        file = one.directory / "compose.yaml"
        file.write_text(f"services: {{web: {{image: '{one.busybox()}', command: httpd -f -h /etc, ports: ['8080:80']}}}}")
        one.compose(file, "up", "--detach")
        assert eventually(lambda: two.run("busybox", "wget", "-qO-", f"{one.address}:8080/hostname"), LIMIT_S, "the container answers")
        assert two.podman("ps", "--quiet") == ""
