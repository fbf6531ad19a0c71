"""The terms of a history are the guarantees that its writer gives about the workload.

A history may begin with an entry `{"f": "config", "value": {...}}` that sets terms by name. These override the terms
that were passed to `judge`, whose caller may overrule both.
"""

from collections.abc import Mapping
from typing import Any

import attrs


@attrs.frozen(kw_only=True)
class Terms:
    complete: bool = True
    """The history ends with a reading of every key up to its end: what was acked and not read is an error."""

    gapless: bool | tuple[str, ...] = False
    """Keys (or all) of topics without compaction, retention and deleted records: where no transaction wrote, the
    offsets begin at 0 and have no gaps."""

    compacted: tuple[str, ...] = ()
    """Keys of compacted topics: a value may be missing once a newer one has its record key (see tables.py)."""

    transactional: bool = False
    """Every operation ran in a transaction, not only those with `f: txn`."""

    uncommitted: bool = False
    """Polls read at `read_uncommitted` unless they say otherwise."""

    deposed: bool = False
    """Nodes were cut off or paused: a leader that does not know of its successor yet answers from stale state.  Kafka
    gives its leaders no leases, so end offsets and committed offsets may then be old ones."""

    ww_deps: bool = False
    """Draw write-write edges too.  Kafka does not isolate writes, so all G1c become allowed: hunt G1c with this off."""

    examples_max: int = 8
    """Findings of one class that are kept with their text; the rest is counted."""


def stated(terms: Terms, value: Mapping[str, Any]) -> Terms:
    """The terms changed by a config entry's value.  Raises ValueError for a name or a value that is not one of ours."""
    changes: dict[str, Any] = {}
    for name, wanted in value.items():
        if name == "isolation" and wanted in {"read_committed", "read_uncommitted"}:
            changes["uncommitted"] = wanted == "read_uncommitted"
        elif name in {"compacted", "gapless"} and isinstance(wanted, list | tuple):
            changes[name] = tuple(str(key) for key in wanted)
        elif name in {"complete", "deposed", "gapless", "transactional", "ww_deps"} and isinstance(wanted, bool):
            changes[name] = wanted
        else:
            raise ValueError(f"config {name!r} cannot be {wanted!r}")
    return attrs.evolve(terms, **changes)
