"""The other tests close an application inside its JVM. This one stops the JVM as a service manager does."""

import signal
from contextlib import ExitStack

from tests.interop.sdks.layouts import LAYOUTS
from tests.interop.sdks.spring.clients import RELEASES
from tests.interop.sdks.spring.scene import HEARTBEATS, Scene
from tests.process.harness.defaults import SOON_S


def test_sigterm_deregisters(jvm_of, tmp_path):
    with ExitStack() as stack:
        clusters = {layout: stack.enter_context(start(tmp_path / layout)) for layout, start in LAYOUTS.items()}
        for client in RELEASES:
            jvm = jvm_of(client)
            scenes = [Scene(client, jvm, layout, cluster) for layout, cluster in clusters.items()]
            for scene in scenes:
                stack.enter_context(scene.application(scene.token(scene.may_register), HEARTBEATS))
                scene.wait_for("passing")
            jvm.process.send(signal.SIGTERM)
            assert jvm.process.wait(SOON_S) == 128 + signal.SIGTERM
            for scene in scenes:
                scene.wait_for()
