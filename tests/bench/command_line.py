"""What the command lines of the benchmarks share: options that list names, and reports of progress."""

import argparse
import sys
from collections.abc import Callable


def listed(allowed: tuple[str, ...]) -> Callable[[str], list[str]]:
    """An argument type: names with commas between, each one of `allowed`."""

    def parse(given: str) -> list[str]:
        names = given.split(",")
        wrong = [name for name in names if name not in allowed]
        if wrong:
            raise argparse.ArgumentTypeError(f"{', '.join(wrong)}: not one of {', '.join(allowed)}")
        return names

    return parse


def progress(*words: object) -> None:
    print(*words, file=sys.stderr, flush=True)
