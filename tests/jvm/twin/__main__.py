"""Run more seeds than CI does.  The exit code is 1 if a difference is not accepted."""

import argparse
import sys

from tests.jvm.twin.differences import expected_patterns
from tests.jvm.twin.pair import Pair
from tests.jvm.twin.stories import STORIES


def seed_range(text):
    first, _, last = text.partition("..")
    return range(int(first), int(last or first) + 1)


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.jvm.twin", description=__doc__)
    parser.add_argument("seeds", type=seed_range, help="N, or FIRST..LAST")
    parser.add_argument("stories", nargs="*", help=f"of {', '.join(STORIES)}; default: all")
    parser.add_argument("--emulate", action="store_true", help="run Odradek with emulate.kafka")
    parser.add_argument("-v", "--verbose", action="store_true", help="print each request and its answers")
    options = parser.parse_args()
    if unknown := set(options.stories) - STORIES.keys():
        parser.error(f"no such story: {', '.join(sorted(unknown))}")
    with Pair(options.emulate) as pair:
        return run(pair, options.seeds, options.stories, options.verbose)


def run(pair, seeds, stories, verbose):
    reported = set()
    show = (lambda text: print(text[:1000])) if verbose else None
    for seed in seeds:
        for story in stories or STORIES:
            if seed == seeds[0] or STORIES[story].is_seeded:
                for line, request in pair.unexplained(story, seed, show).items():
                    if line not in reported:
                        reported.add(line)
                        print(f"{seed} {story}: {line}\n    {request}", flush=True)
    for pattern in expected_patterns(pair.emulates):
        if stories and pair.matched[pattern]:
            print(f"matched: {pattern}")
        elif not stories and not pair.matched[pattern]:
            print(f"never matched: {pattern}")
    apis = {api for api, _ in pair.asked}
    print(f"{pair.asked.total()} requests of {len(apis)} APIs in {len(pair.asked)} versions", end="; ")
    print(f"{len(reported)} differences are not accepted")
    return int(bool(reported))


if __name__ == "__main__":
    sys.exit(main())
