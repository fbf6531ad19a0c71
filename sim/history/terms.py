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
    """Whether the history ends with a reading of every key up to its end. If so, a value that was acknowledged and
    never read is an error."""

    gapless: bool | tuple[str, ...] = False
    """The keys of topics without compaction, retention or deleted records; True stands for all keys. Unless a
    transaction wrote to such a key, its offsets begin at 0 and have no gaps."""

    compacted: tuple[str, ...] = ()
    """Keys of compacted topics: a value may be missing once a newer one has its record key (see compacted.py)."""

    transactional: bool = False
    """Every operation ran in a transaction, not only those with `f: txn`."""

    uncommitted: bool = False
    """Polls read at `read_uncommitted` unless they say otherwise."""

    deposed: bool = False
    """Whether nodes were isolated or paused, so that a leader that does not know of its successor yet may respond from
    stale state. Kafka gives its leaders no leases, so end offsets and committed offsets may then be outdated."""

    ww_deps: bool = False
    """Whether the dependency graph has write-write edges too. Kafka does not isolate writes, so every G1c cycle is then
    allowed. Turn this off to search for G1c."""

    examples_max: int = 8
    """How many findings of one class are kept with their text. The others are only counted."""


def stated(terms: Terms, value: Mapping[str, Any]) -> Terms:
    """Return `terms`, the checker's assumptions about the workload, with the fields replaced that a history's config
    entry sets. Raises ValueError for an unknown name or an invalid value."""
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
