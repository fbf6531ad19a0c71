"""This module decides which configurations a run of the tests searches to the end.

A search gives the same result for as long as the modules, the configurations and the checker stay the same. So the
long searches take place when a source file in `specs/` differs from those with which they last passed, or when the
variable ALL_CASES is set. The short searches always take place.

When `pytest tests/specs` has passed after a change, `python -m tests.specs.long` prints the new value for `SEARCHED`.
"""

import hashlib
import os
from collections.abc import Iterable, Mapping
from pathlib import Path

SPECS = Path(__file__).parents[2] / "specs"

SEARCHED = "6a63a912796e364e"
"""The digest of the sources with which all searches last passed."""

SHORT_STATES_MAX = 2000
"""A search is long if it visits more distinct states than this."""

UNFINISHED = {"PartitionReplication_R3", "PartitionReplication_large", "ReplicationRefinement_large"}
"""No test finishes these. Search them with `python -m odradek.specs check --seconds`."""


def digest_of_sources(folder: Path = SPECS) -> str:
    """Return a digest of the names and contents of all modules, configurations and Python files below the folder."""
    digest = hashlib.sha256()
    for path in sorted(folder.rglob("*")):
        if path.suffix in (".tla", ".cfg", ".py"):
            digest.update(f"{path.relative_to(folder).as_posix()}\0{path.read_text('utf-8')}\0".encode())
    return digest.hexdigest()[:16]


WITH_LONG_SEARCHES = bool(os.environ.get("ALL_CASES")) or digest_of_sources() != SEARCHED


def in_this_run(configs: Iterable[str], distinct_states: Mapping[str, int]) -> list[str]:
    """Return those of the configurations that this run searches to the end. One without a count is a short one."""
    return sorted(name for name in configs if WITH_LONG_SEARCHES or distinct_states.get(name, 0) <= SHORT_STATES_MAX)


if __name__ == "__main__":
    print(digest_of_sources())
