"""Makes the Python stubs beside the .proto files; ``--check`` fails when those committed differ.

Stubs need a protobuf and a grpcio that are as new as their compiler, so a newer grpcio-tools also raises these lower bounds in
``pyproject.toml``. Needs grpcio-tools and mypy-protobuf from the ``dev`` dependency group.
"""

import argparse
import filecmp
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parent
PACKAGES = (Path("rostra/v1"), Path("rostra/envoy/v3"), Path("rostra/etcd"), Path("rostra/standard"))


def generate(output: Path) -> None:
    """Writes all stubs into ``output``, in the folders of their packages."""
    sources = sorted(str(path.relative_to(ROOT)) for package in PACKAGES for path in (ROOT / package).glob("*.proto"))
    protoc = [sys.executable, "-m", "grpc_tools.protoc"]
    plugins = [f"--plugin={Path(sysconfig.get_path('scripts')) / name}" for name in ("protoc-gen-mypy", "protoc-gen-mypy_grpc")]
    outputs = [f"--{kind}={output}" for kind in ("python_out", "grpc_python_out", "mypy_out", "mypy_grpc_out")]
    code = subprocess.run([*protoc, f"-I{ROOT}", *plugins, *outputs, *sources], check=False).returncode
    if code != 0:
        raise SystemExit(code)


def stubs(folder: Path) -> set[str]:
    return {path.name for path in folder.glob("*_pb2*.py*")}


def check() -> int:
    """Returns 1 and names the files when the committed stubs are not what the .proto files give."""
    with tempfile.TemporaryDirectory() as scratch:
        generate(Path(scratch))
        wrong = [package / name for package in PACKAGES for name in drift(Path(scratch) / package, ROOT / package)]
    for path in wrong:
        print(f"{path}: not what the .proto files give; run python proto/generate.py", file=sys.stderr)
    return 1 if wrong else 0


def drift(fresh: Path, committed: Path) -> list[str]:
    """The stubs that are not the same in both folders."""
    _, differing, missing = filecmp.cmpfiles(fresh, committed, sorted(stubs(fresh) | stubs(committed)), shallow=False)
    return differing + missing


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="compare with the committed stubs, write nothing")
    if parser.parse_args().check:
        return check()
    generate(ROOT)
    return 0


if __name__ == "__main__":
    sys.exit(main())
