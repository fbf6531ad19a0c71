"""A fuzz of corrupted histories: every corruption is found by a rule named for it, and an intact history is valid."""

import json
from functools import cache
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from odradek.sim.history import CLASSES, judge
from odradek.sim.history.sample import sample
from tests.sim.history.corruptions import CORRUPTIONS, corrupted

SEEDS = st.integers(0, 2**32)
ENTRIES, HISTORIES = 400, 40


@cache
def whole(seed: int) -> list[dict[str, Any]]:
    """A valid history as a file gives it; few are drawn, many corruptions of each are tried."""
    return [json.loads(json.dumps(entry)) for entry in sample(seed, entries=ENTRIES, keys=3, clients=4, read_max=6)]


@given(seed=SEEDS, entries=st.integers(1, 600), keys=st.integers(1, 4), clients=st.integers(1, 6))
@settings(max_examples=60, deadline=None)
def test_a_history_that_nobody_corrupted_is_clean(seed: int, entries: int, keys: int, clients: int) -> None:
    verdict = judge(sample(seed, entries=entries, keys=keys, clients=clients, read_max=6))

    assert verdict.valid, verdict.text()


def test_a_history_in_which_the_broker_died_is_clean() -> None:
    history = list(sample(1, entries=4000, clients=6))
    unknown = [entry.get("type") == "info" for entry in history]

    assert any(all(unknown[at : at + 3]) for at in range(len(unknown))), "several clients wait in vain at once"
    assert judge(history).valid


@pytest.mark.parametrize("name", sorted(CORRUPTIONS))
@given(which=st.integers(0, HISTORIES - 1), seed=SEEDS)
@settings(max_examples=10, deadline=None)
def test_a_corruption_is_found_by_a_rule_named_for_it(name: str, which: int, seed: int) -> None:
    copies = (corrupted(whole((which + more) % HISTORIES), name, seed) for more in range(HISTORIES))
    history = next(copy for copy in copies if copy is not None)

    verdict = judge(history)

    assert not verdict.valid
    assert CORRUPTIONS[name].found_by & set(verdict.errors), verdict.text()


def test_the_corruptions_reach_all_rules_that_a_sample_can_break() -> None:
    """The rest needs write-write edges or share groups, or is never an error; a golden history shows each."""
    reached = {error for corruption in CORRUPTIONS.values() for error in corruption.found_by}
    of_shares = {name for name in CLASSES if name.startswith("share-")}

    assert set(CLASSES) - reached - of_shares == {"resurrected", "int-send-skip", "G0", "G0-process", "G0-realtime"}
