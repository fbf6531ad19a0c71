"""Feed `Node.step` what a fuzzer finds, for a while.

    python -m tests.fuzz.node_bytes --seconds 60 [--corpus DIR]
    python -m tests.fuzz.node_bytes --replay FILE

With atheris, coverage of odradek.core guides it; without, the bytes are random.  `--seed` seeds both.  A failure is a
traceback and a file with the bytes (`crash-…`), which `--replay` runs again.

To instrument all of odradek.core takes more than a minute.  For a short run, `FUZZ_PACKAGES='wire requests'` names the
packages whose coverage counts.  The others still run, and are checked in the same way.
"""

import argparse
import os
import sys
import time
from pathlib import Path
from random import Random

try:
    import atheris
except ImportError:
    atheris = None


def uninstrumented_modules():
    """Return the modules whose coverage does not count.  atheris can include only all of `odradek`."""
    root = Path(__file__).parents[2]
    guiding = [root / "core" / name for name in os.environ.get("FUZZ_PACKAGES", "").split()] or [root / "core"]
    sources = [path for name in ("core", "io", "sim") for path in (root / name).rglob("*.py")]
    others = [path.relative_to(root) for path in sources if not any(map(path.is_relative_to, guiding))]
    return [".".join(("odradek", *path.with_suffix("").parts)).removesuffix(".__init__") for path in others]


if atheris is not None:
    with atheris.instrument_imports(include=["odradek"], exclude=uninstrumented_modules()):
        from tests.fuzz.drawn import frames_from
        from tests.fuzz.guarded_world import GuardedWorld
        from tests.fuzz.world import World
        from tests.support import kernels
else:
    from tests.fuzz.drawn import frames_from
    from tests.fuzz.guarded_world import GuardedWorld
    from tests.fuzz.world import World
    from tests.support import kernels

VISITS_PER_WORLD = 100
INPUT_BYTES_MAX = 1024


def compare_kernels(data):
    """Give the compiled and the interpreted kernel the bytes as they are, and as the fields of one record."""
    fields = b"\0\0\0" + data[:60]
    kernels.compare(data, 2)
    kernels.compare(bytes([2 * len(fields)]) + fields, 1)


class Fuzzed:
    """Visits to one world after another: a node keeps what strangers leave behind lawfully, such as topics."""

    def __init__(self, kind):
        self.kind = kind
        self.visits = 0
        self.world = None

    def visit(self, data):
        compare_kernels(data)
        if self.visits % VISITS_PER_WORLD == 0:
            if self.world is not None:
                self.world.begin_anew(clean=bool(self.visits // VISITS_PER_WORLD % 2))
            self.world = self.kind()
        self.visits += 1
        if self.kind is GuardedWorld:
            self.world.knock(data)
        half = len(data) // 2
        strangers = (data,) if half % 2 else (data[:half], data[half:])
        self.world.visit(*[frames_from(drawn, self.world.known()) for drawn in strangers])


WORLDS = (Fuzzed(World), Fuzzed(GuardedWorld))


def visit(data):
    """The last byte chooses between a node that is open to all, and one with SASL and ACLs."""
    WORLDS[sum(data[-1:]) % 2].visit(data)


def random_visits(seconds, seed):
    draw = Random(seed)
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        data = draw.randbytes(draw.randrange(INPUT_BYTES_MAX))
        try:
            visit(data)
        except BaseException:
            Path("crash-random").write_bytes(data)
            raise
    print(f"{sum(world.visits for world in WORLDS)} visits of random bytes, seed {seed}: nothing found")


def guided_visits(seconds, seed, corpus):
    options = [f"-max_total_time={seconds}", f"-max_len={INPUT_BYTES_MAX}", "-timeout=20", "-rss_limit_mb=2048"]
    atheris.Setup([sys.argv[0], *options, f"-seed={seed}", *corpus], visit)
    atheris.Fuzz()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=int, default=60)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--corpus", nargs=1, default=[])
    parser.add_argument("--replay", type=Path)
    chosen = parser.parse_args()
    if chosen.replay:
        visit(chosen.replay.read_bytes())
    elif atheris is None:
        random_visits(chosen.seconds, chosen.seed)
    else:
        guided_visits(chosen.seconds, chosen.seed, chosen.corpus)


if __name__ == "__main__":
    main()
