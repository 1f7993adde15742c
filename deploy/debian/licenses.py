"""Prints the libraries installed in a directory, with the names and texts of their licences: ``licenses.py DIR``."""

import re
import sys
from importlib.metadata import Distribution, distributions
from typing import Final

LEGAL_FILE: Final = re.compile(r"\.dist-info/(licen[cs]e|copying|notice)", re.IGNORECASE)


def report(folder: str) -> str:
    libraries = sorted((found for found in distributions(path=[folder]) if found.name != "rostra"), key=lambda found: found.name.lower())
    rows = [f"{library.name:42} {library.version:18} {license_name(library)}" for library in libraries]
    texts = [text for library in libraries for text in license_texts(library)]
    return "\n".join(["The libraries in rostra's Debian package, with the licences that their metadata states.", "", *rows, "", *texts])


def license_name(library: Distribution) -> str:
    metadata = library.metadata
    classified = [line.rpartition(" :: ")[2] for line in metadata.get_all("Classifier", []) if line.startswith("License ::")]
    for names in (metadata.get_all("License-Expression", []), metadata.get_all("License", []), classified):
        name = ", ".join(names)
        if name not in ("", "UNKNOWN") and "\n" not in name:  # some libraries put the whole text into the field
            return name
    sys.exit(f"{library.name} does not declare its licence")


def license_texts(library: Distribution) -> list[str]:
    files = sorted(file for file in library.files or () if LEGAL_FILE.search(str(file)))
    if not files:
        sys.exit(f"{library.name} does not include the text of its licence")
    return [f"==> {file} <==\n\n{file.read_text()}" for file in files]


if __name__ == "__main__":
    print(report(sys.argv[1]))
