"""Prints the software that the package bundles, with the names and texts of its licences: ``licenses.py SITE_PACKAGES CONDA_PREFIX``."""

import json
import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from importlib.metadata import Distribution, distributions
from pathlib import Path
from typing import Final

LEGAL_FILE: Final = re.compile(r"\.dist-info/(licen[cs]e|copying|notice)", re.IGNORECASE)
UNDECLARED: Final = {"pyrage": "MIT"}
"""The libraries that include the text of their licence, but do not name it in their metadata."""


@dataclass(frozen=True)
class Component:
    name: str
    version: str
    license: str
    texts: dict[str, str]
    """The texts of its licences, by file name."""


def report(site_packages: str, conda_prefix: str) -> str:
    groups = {
        "The interpreter in rostra's Debian package and its C libraries, from conda-forge:": list(conda_packages(conda_prefix)),
        "The Python libraries, with the licences that they state:": list(python_libraries(site_packages)),
    }
    lines, texts = [], []
    for title, components in groups.items():
        lines += [title, ""]
        for component in sorted(components, key=lambda each: each.name.lower()):
            if not component.license:
                sys.exit(f"{component.name} does not declare its licence")
            if not component.texts:
                sys.exit(f"{component.name} does not include the text of its licence")
            lines.append(f"{component.name:42} {component.version:18} {component.license}")
            texts += [f"==> {name} <==\n\n{text}" for name, text in sorted(component.texts.items())]
        lines.append("")
    return "\n".join(lines + texts)


def conda_packages(prefix: str) -> Iterator[Component]:
    for record in Path(prefix).glob("conda-meta/*.json"):
        package = json.loads(record.read_text())
        if package["name"] == "pip":  # micromamba adds it to every Python, and the build removes it
            continue
        directory = Path(package["extracted_package_dir"], "info/licenses")
        texts = {f"{record.stem}/{file.relative_to(directory)}": file.read_text() for file in directory.rglob("*") if file.is_file()}
        yield Component(package["name"], package["version"], package.get("license", ""), texts)


def python_libraries(site_packages: str) -> Iterator[Component]:
    for library in distributions(path=[site_packages]):
        if library.name != "rostra":
            texts = {str(file): file.read_text() for file in library.files or () if LEGAL_FILE.search(str(file))}
            yield Component(library.name, library.version, license_name(library), texts)


def license_name(library: Distribution) -> str:
    metadata = library.metadata
    classified = [line.rpartition(" :: ")[2] for line in metadata.get_all("Classifier", []) if line.startswith("License ::")]
    for names in (metadata.get_all("License-Expression", []), metadata.get_all("License", []), classified):
        name = ", ".join(names)
        if name not in ("", "UNKNOWN") and "\n" not in name:  # some libraries put the whole text into the field
            return name
    return UNDECLARED.get(library.name, "")


if __name__ == "__main__":
    print(report(*sys.argv[1:]))
