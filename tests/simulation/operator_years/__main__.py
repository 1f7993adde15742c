"""Runs many seeds, or shows one sequence with the output of its commands and the log of its agents."""

import argparse
import gc
import sys
import time

from .sequences import draw, failure_of, report, run


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.operator_years", description=__doc__)
    parser.add_argument("--seeds", default="0:20", metavar="FIRST:END", help="the seeds, without END (default: %(default)s)")
    parser.add_argument("--no-shrinking", action="store_true", help="print a failed sequence as it was drawn")
    parser.add_argument("--show", metavar="COMMANDS", help='a sequence, such as "begin 3, off c1, rotate authority"')
    options = parser.parse_args()
    if options.show:
        run([each.strip() for each in options.show.split(",")], lambda line: print(line, file=sys.__stdout__))
        return 0
    gc.freeze()
    gc.set_threshold(50_000)
    seeds, failed = range(*map(int, options.seeds.split(":"))), 0
    for done, seed in enumerate(seeds, 1):
        if not options.no_shrinking:
            text = report(seed)
        else:
            text = (broken := failure_of(draw(seed))) and f"seed {seed}: {broken}\n    {', '.join(draw(seed))}"
        if text:
            failed += 1
            print(text, flush=True)
        if done % 50 == 0 or done == len(seeds):
            print(f"{done} of {len(seeds)} sequences, {failed} failed, {time.process_time():.0f} s of processor time", flush=True)
    return 1 if failed else 0


sys.exit(main())
