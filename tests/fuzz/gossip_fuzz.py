"""Coverage-guided fuzzing of everything that takes bytes from the gossip network, with atheris (see tests/README.md).

``gossip_fuzz.py DIRECTORY [-max_total_time=60 …]``: the corpus is kept in the directory, and begun with what real peers sent. Further
options are libFuzzer's. An input that breaks something is left in a file, which is an option too: it is then run alone.
"""

import sys
from pathlib import Path

import atheris

sys.path.insert(0, str(Path(__file__).parents[2]))

with atheris.instrument_imports(include=["rostra.gossip"]):
    from tests.fuzz.gossip_target import INPUT_BYTES_MAX, Fuzzed, seeds


def main() -> None:
    directory = Path(sys.argv[1])
    if not directory.is_file():
        directory.mkdir(parents=True, exist_ok=True)
        for number, seed in enumerate(seeds()):
            (directory / f"seed-{number}").write_bytes(seed)
    fuzzed = Fuzzed()
    atheris.Setup([sys.argv[0], f"-max_len={INPUT_BYTES_MAX}", *sys.argv[1:]], fuzzed.one_input)
    atheris.Fuzz()


if __name__ == "__main__":
    main()
