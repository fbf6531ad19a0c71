"""This module decides which TLA+ configurations a run of the tests searches to the end.

A search gives the same result for as long as the modules, configurations and model checker stay the same. So the
long searches take place when a source file in `specs/` differs from those with which they last passed, or when the
variable ALL_CASES is set. The short searches always take place.

When `pytest tests/specs` has passed after a change, set `LAST_PASSED_DIGEST` to the output of
`python -m tests.specs.long`. Until then, each run takes some minutes longer.
"""

import hashlib
import os
from collections.abc import Iterable, Mapping
from pathlib import Path

SPECS = Path(__file__).parents[2] / "specs"

LAST_PASSED_DIGEST = "6a63a912796e364e"
"""The digest of the sources with which all searches last passed."""

SHORT_STATES_MAX = 2000
"""A search is long if it visits more distinct states than this."""

UNFINISHED = {"PartitionReplication_R3", "PartitionReplication_large", "ReplicationRefinement_large"}
"""`test_cluster_modules.py` visits only the first states of these. `specs/README.md` has a command that goes on."""


def digest_of_sources(folder: Path = SPECS) -> str:
    """Return a digest of the names and contents of all modules, configurations and Python files below the folder."""
    digest = hashlib.sha256()
    for path in sorted(folder.rglob("*")):
        if path.suffix in (".tla", ".cfg", ".py"):
            digest.update(f"{path.relative_to(folder).as_posix()}\0{path.read_text('utf-8')}\0".encode())
    return digest.hexdigest()[:16]


WITH_LONG_SEARCHES = bool(os.environ.get("ALL_CASES")) or digest_of_sources() != LAST_PASSED_DIGEST


def in_this_run(configs: Iterable[str], distinct_states: Mapping[str, int]) -> list[str]:
    """Return the configurations that this run searches. One that `distinct_states` lacks is always searched."""
    return sorted(name for name in configs if WITH_LONG_SEARCHES or distinct_states.get(name, 0) <= SHORT_STATES_MAX)


if __name__ == "__main__":
    print(digest_of_sources())
