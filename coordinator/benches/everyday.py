"""Times everyday commands, pages and Python calls at a usual size and at ten times that size, beside plain scripts.

  run         one local run, with its reports, exports and pages
  cluster     one run on a cluster
  runs        an experiment with many runs on a cluster, with its table and pages; `load_runs` needs pandas
  experiment  a local experiment
  plan        the dry run of an experiment with many models
  dataset     a large file of problems
  judging     `dataset verify`, and the judge and the rewards of the Python package

The problems and answers are generated from the seed. With ROUNDHOUSE_SHARED, the test data of
docs/contributing/long-tests.md, they are HumanEval and the answers of two models. The plain script runs those
answers without a sandbox.

All times are CPU times, and include those of children and servers. The start-up is the time at the smallest size.
Growth leaves the start-up out, and is 10 if the rest is proportional to the size. It has `>` if the usual size takes
too little time to tell. The last column compares whole times at the large size. Whatever grows faster than its
job comes first, and the rest is ordered by the last column.
"""

from __future__ import annotations

import argparse
import importlib.util
import json
import os
import random
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import NamedTuple

from everyday_parts import inputs, model
from everyday_parts.cases import JUDGE, PARTS, Part
from everyday_parts.clock import ChildClock
from everyday_parts.place import Place

FACTOR = 10
# Noise explains a growth of up to this figure.
GROWTH_MAX = 14
# A difference from the start-up counts as at least this share of the start-up, and at least this time.
NOISE_SHARE = 0.15
NOISE_SECONDS = 0.001
# The best round counts. The first one may fill a cache, so every size needs a second one.
ROUNDS_MIN, ROUNDS_MAX = 2, 5
ROUNDS_SECONDS_MAX = 0.5
PROBLEMS_OF_EACH_RUN = 5


class Row(NamedTuple):
    name: str
    unit: str
    # The smallest, the usual and the large size, and the CPU time at each.
    sizes: list[int]
    seconds: list[float]
    plain_seconds: float

    def noise_seconds(self) -> float:
        return max(NOISE_SHARE * self.seconds[0], NOISE_SECONDS)

    def growth(self) -> float:
        """Returns the cost of a further unit up to the large size, relative to that up to the usual size, times ten."""
        smallest, usual, large = self.sizes
        start_s, usual_s, large_s = self.seconds
        usual_rate = max(usual_s - start_s, self.noise_seconds()) / (usual - smallest)
        large_rate = max(large_s - start_s, 0) / (large - smallest)
        return FACTOR * large_rate / usual_rate

    def ratio(self) -> float:
        return self.seconds[-1] / self.plain_seconds

    def badness(self) -> tuple[float, float]:
        return max(self.growth(), GROWTH_MAX), self.ratio()

    def cells(self) -> list[str]:
        is_bound = self.seconds[1] - self.seconds[0] < self.noise_seconds()
        growth = f"{'> ' if is_bound else ''}{self.growth():.0f}"
        times = [f"{1000 * seconds:,.0f} ms" for seconds in (*self.seconds, self.plain_seconds)]
        sizes = f"{self.sizes[1]:,} and {self.sizes[2]:,} {self.unit}"
        return [self.name, sizes, *times[:-1], growth, times[-1], f"{self.ratio():.1f}"]


class Bench(NamedTuple):
    programs: Path
    scratch: Path
    pool: list[inputs.Problem]
    seed: int
    model_url: str
    clock: ChildClock

    def measure(self, part: Part, scale: float) -> Iterator[Row]:
        step = part.samples_each or 1
        usual = max(round(part.usual * scale / step) * step, part.smallest + step)
        sizes = [part.smallest, usual, FACTOR * usual]
        cases = [case for case in part.cases if case.name != "load_runs" or has_pandas()]

        columns = []
        for size in sizes:
            print(f"  {size:,} {part.unit}", file=sys.stderr)
            with self.place(part, size) as place:
                columns.append([best_time(partial(place.time_case, it), it.is_single) for it in cases])
                if size == sizes[-1]:
                    scripts = {case.plain for case in cases}
                    plain_seconds = {it: best_time(partial(place.time_plain, it), it == JUDGE) for it in scripts}

        for case, *seconds in zip(cases, *columns):
            yield Row(case.name, part.unit, sizes, seconds, plain_seconds[case.plain])

    @contextmanager
    def place(self, part: Part, size: int) -> Iterator[Place]:
        runs = 1 if part.samples_each else size
        problems = size // part.samples_each if part.samples_each else PROBLEMS_OF_EACH_RUN
        samples_each = part.samples_each or runs

        with tempfile.TemporaryDirectory(dir=self.scratch) as name:
            directory = Path(name)
            passed = inputs.write(directory, self.pool, problems, samples_each, self.seed)
            models = json.dumps([f"m{number}" for number in range(1, runs + 1)])
            (directory / "sweep.toml").write_text(f'model = {models}\nproblems = "problems.jsonl"\nmethod = "direct"')

            counts = {"one": 1, "runs": runs, "problems": problems, "samples": problems * samples_each}
            facts = {**counts, "passed": passed, "model_url": self.model_url}
            place = Place(self.programs, directory, self.clock, facts)
            with place.cluster() if part.has_cluster else nullcontext():
                yield place


def best_time(timed: Callable[[], float], is_single: bool) -> float:
    if is_single:
        return timed()

    times = [timed() for _ in range(ROUNDS_MIN)]
    while len(times) < ROUNDS_MAX and sum(times) < ROUNDS_SECONDS_MAX:
        times.append(timed())
    return min(times)


def has_pandas() -> bool:
    if importlib.util.find_spec("pandas"):
        return True
    print("  skipped `load_runs`, which needs pandas", file=sys.stderr)
    return False


def print_table(rows: list[Row]) -> None:
    heading = ["case", "sizes", "start-up", "usual", "large", "growth", "plain script", "ratio"]
    lines = [heading, *(row.cells() for row in sorted(rows, key=Row.badness, reverse=True))]
    widths = [max(map(len, column)) for column in zip(*lines)]
    lines.insert(1, ["-" * width for width in widths])

    for name, *figures in lines:
        print("|", name.ljust(widths[0]), "|", " | ".join(map(str.rjust, figures, widths[1:])), "|")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path, help="the directory with `coordinator` and `worker`")
    parser.add_argument("parts", nargs="*", metavar="PART", help="by default, all")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--scale", type=float, default=1, help="multiplies the usual and the large size")
    args = parser.parse_args()
    if unknown := set(args.parts) - PARTS.keys():
        parser.error(f"there is no part `{min(unknown)}`")

    chance = random.Random(args.seed)
    shared = os.environ.get("ROUNDHOUSE_SHARED")
    pool = inputs.read_real(Path(shared), chance) if shared else inputs.generate(chance)
    print(f"{'HumanEval' if shared else 'Generated problems'}, seed {args.seed}, Python {sys.version.split()[0]}\n")

    rows: list[Row] = []
    with tempfile.TemporaryDirectory() as scratch, model.serve(pool) as model_url:
        # The model's thread is older than the clock, so its time does not count.
        bench = Bench(args.programs.resolve(), Path(scratch), pool, args.seed, model_url, ChildClock())
        try:
            for name in args.parts or PARTS:
                print(f"part `{name}`", file=sys.stderr)
                rows += bench.measure(PARTS[name], args.scale)
        finally:
            print_table(rows)


if __name__ == "__main__":
    main()
