"""An application's configuration in the KV store, in each of Spring's formats."""

import base64

from tests.interop.sdks.spring.clients import RELEASES, WITH_APACHE
from tests.interop.sdks.spring.scene import UNREGISTERED, WAIT_S
from tests.support.waiting import eventually

FORMATS = ("KEY_VALUE", "PROPERTIES", "YAML", "FILES")
CASES = [(client, form) for client in RELEASES for form in FORMATS] + [(client, "KEY_VALUE") for client in WITH_APACHE]


class Configuration:
    """Has two contexts: ``own`` is named after the application, and ``shared`` stands for Spring's context ``application``."""

    def __init__(self, scene, form):
        self.scene = scene
        self.form = form
        self.own = scene.name
        self.shared = f"shared-{scene.name}"
        self._token = scene.token("".join(f'key_prefix "config/{name}" {{ policy = "read" }}\n' for name in (self.own, self.shared)))

    def __str__(self):
        return f"{self.scene.client} {self.form}"

    def application(self, location="consul:"):
        """Returns a context manager that runs an application with this configuration. Its token can read nothing else."""
        consul = {
            **UNREGISTERED,
            "discovery.catalog-services-watch.enabled": False,
            "config.enabled": True,
            "config.format": self.form,
            "config.default-context": self.shared,
        }
        return self.scene.application(self._token, consul, spring={"spring.config.import": location})

    def write(self, context, **settings):
        """Replaces the settings of a context in one transaction. Their names get the prefix ``shop.``."""
        operations = [{"Verb": "delete-tree", "Key": f"config/{context}/"}]
        for key, text in self._entries(context, settings).items():
            operations.append({"Verb": "set", "Key": f"config/{key}", "Value": base64.b64encode(text.encode()).decode()})
        self.scene.api.put("/v1/txn", [{"KV": operation} for operation in operations]).raise_for_status()

    def _entries(self, context, settings):
        if self.form == "KEY_VALUE":
            return {f"{context}/shop/{name}": value for name, value in settings.items()}
        if self.form == "PROPERTIES":
            return {f"{context}/data": "".join(f"shop.{name}={value}\n" for name, value in settings.items())}
        yaml = "shop:\n" + "".join(f"  {name}: {value}\n" for name, value in settings.items())
        return {f"{context}/data" if self.form == "YAML" else f"{context}.yml": yaml}


def wait_for_setting(applications, name, value):
    """``applications`` are by configuration."""
    for configuration, application in applications.items():
        eventually(lambda: application.setting(f"shop.{name}") == value, WAIT_S, f"{configuration}: {name} is {value}")  # noqa: B023


def refreshes(applications):
    return {str(configuration): len(application.get("/refreshes")) for configuration, application in applications.items()}
