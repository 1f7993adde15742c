"""Changes the source in one place at a time, and prints the changes that no test notices."""

import argparse
import difflib
import random
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory

from .mutants import mutants_of
from .trials import Trials, working_files


def show(mutant, result):
    diff = list(difflib.unified_diff(mutant.module.code.splitlines(), mutant.source().splitlines(), n=2, lineterm=""))
    print(f"\n{mutant.path}:{mutant.line}: {result}", *diff[3:], sep="\n", flush=True)


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.mutation", description=__doc__)
    parser.add_argument("paths", nargs="*", default=["services", "gateway"], metavar="PATH", help="source files or directories")
    parser.add_argument("--diff", metavar="COMMIT", help="mutate only the lines that have changed since this commit")
    parser.add_argument("--sample", type=int, metavar="N", help="try only N random mutants")
    parser.add_argument("--seed", type=int, default=0, help="the seed of the sample")
    parser.add_argument("--tests", nargs="+", default=["tests/unit", "tests/scenarios"], metavar="PATH", help="use only these tests")
    parser.add_argument("--tier", default="quick", help='the tiers of the tests, such as "quick or ci"; by default quick')
    options = parser.parse_args()

    files = [path for path in working_files(*options.paths) if path.suffix == ".py"]
    found = [mutant for path in files for mutant in mutants_of(path, options.diff)]
    if not found:
        parser.error(f"there is nothing to mutate in {', '.join(options.paths)}")
    random.Random(options.seed).shuffle(found)
    chosen = sorted(found[: options.sample], key=lambda mutant: (mutant.path, mutant.line))
    print(f"Trying {len(chosen)} of {len(found)} mutants.", flush=True)

    results = Counter()
    with TemporaryDirectory() as directory:
        trials = Trials(Path(directory).resolve(), options.tier)
        trials.measure_coverage({mutant.path for mutant in chosen}, options.tests)
        for mutant in chosen:
            result = trials.judge(mutant)
            results[result] += 1
            if result != "caught":
                show(mutant, result)
    print("\n" + ", ".join(f"{count} {result}" for result, count in results.most_common()))


if __name__ == "__main__":
    main()
