"""These tests are short soak runs for every commit. They cover each client, each durability and each fault once, on one
node and on three. The checker must also find corruptions that are planted in the recorded histories.

The corruptions are those of the checker's own tests.
Invariant: nothing here depends on how fast the machine is; a run goes on until its faults were injected.
"""

import json
import subprocess
import sys
import warnings
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from odradek.sim.history import judge
from tests.powercut.mounted import why_not_here
from tests.sim.history.corruptions import CORRUPTIONS, corrupted
from tests.soak.watch import HUNG

ROOT = Path(__file__).parents[2]
COURSES = {"librdkafka": "sync", "kafka-python": "interval", "aiokafka": "replicated"}
SLICE = ("--seconds=0", "--rounds=1", "--every=0.7", "--json")
ATTEMPTS = 2


def faults(client: str) -> tuple[str, ...]:
    """All of them; a power cut is for the durability that promises to survive it, where power can be cut at all."""
    power = ("power",) if COURSES[client] == "sync" and not why_not_here() else ()
    return ("kill", "kill-in-recovery", "pause", "restart", *power)


class Course(NamedTuple):
    """One run of the command: how it ended, what it told, what it recorded."""

    code: int
    told: dict[str, Any]
    stderr: str
    history: list[dict[str, Any]]


@pytest.fixture(scope="module")
def course(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], Course]:
    """Runs the command once for each client."""
    known: dict[str, Course] = {}

    def of(client: str) -> Course:
        if client not in known:
            known[client] = run(client, tmp_path_factory.mktemp(client) / "history.jsonl")
        return known[client]

    return of


def run(client: str, history: Path) -> Course:
    kind = [f"--client={client}", f"--durability={COURSES[client]}", f"--faults={','.join(faults(client))}"]
    return run_soak(history, *kind)


def run_soak(history: Path, *kind: str) -> Course:
    """Run the soak with the options `kind`.  Repeat it if the watchdog ended it before it printed its verdict.

    librdkafka can deadlock when a broker stops (see docs/using/clients.md).  If the blocked call holds the GIL, the
    whole process freezes, and there is no verdict.  If it does not, the run prints the stacks of its threads, and ends
    as unfinished.  Such a run is not repeated, because a broker that withholds records causes the same verdict."""
    command = [sys.executable, "-m", "tests.soak", *kind, f"--history={history}", *SLICE]
    log = history.with_name("stderr")  # A pipe would stay open for as long as any child of a hung run lives.
    for _ in range(ATTEMPTS):
        with log.open("w") as file:
            done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=file, text=True, check=False)
        stderr = log.read_text()
        print(stderr)
        if done.stdout or HUNG not in stderr:  # A verdict counts, even if the process hangs afterwards.
            break
        warnings.warn(f"a run of the soak hung:\n{stderr}", stacklevel=2)
    assert done.stdout, stderr
    entries = [json.loads(line) for line in history.read_text("utf-8").splitlines()]
    return Course(done.returncode, json.loads(done.stdout), stderr, entries)


@pytest.mark.parametrize("client", COURSES)
def test_what_was_acked_is_there_once_and_in_order_after_kills_pauses_and_restarts(
    course: Callable[[str], Course], client: str
) -> None:
    ended = course(client)

    assert_clean(ended, faults(client))


def assert_clean(ended: Course, struck: Sequence[str]) -> None:
    assert ended.told["errors"] == {}
    assert ended.told["complaints"] == []
    assert ended.told["finished"], "not everything was read back"
    assert ended.code == 0, ended.stderr
    assert all(ended.told["faults"][fault] >= 1 for fault in struck)
    assert ended.told["operations"]["acked values"] > 0
    assert ended.told["metrics"]["scrapes"] > 0


def test_three_nodes_keep_what_was_acked_when_they_die_hang_and_lose_one_another(tmp_path: Path) -> None:
    struck = ("kill", "kill-all", "pause", "cut", "one-way", "reassign")
    kind = ("--nodes=3", "--client=kafka-python", "--durability=sync", f"--faults={','.join(struck)}")

    assert_clean(run_soak(tmp_path / "history.jsonl", *kind), struck)


def test_no_operation_of_a_client_fails_when_a_cluster_is_upgraded_node_by_node_and_back(tmp_path: Path) -> None:
    kind = ("--nodes=3", "--client=librdkafka", "--faults=upgrade", "--patient")

    assert_clean(run_soak(tmp_path / "history.jsonl", *kind), ("upgrade",))


BITES = (
    "an_acked_value_is_nowhere",
    "a_value_that_was_read_is_gone_in_the_end",
    "an_offset_of_a_gapless_key_never_was",
    "one_poll_skips_a_record",
    "one_poll_reads_a_record_twice",
    "one_poll_swaps_two_records",
    "two_sends_of_a_process_landed_the_other_way_round",
    "two_sends_are_told_one_offset",
    "a_value_that_was_read_was_refused",
    "a_value_comes_from_nowhere",
    "a_character_of_a_value_is_another",
    "a_timestamp_is_another",
    "a_record_is_read_at_another_offset",
    "the_end_is_below_what_was_acked",
    "two_members_are_given_one_key",
)
"""Of the checker's own corruptions those for which a soak has a victim."""


@pytest.mark.parametrize("name", BITES)
def test_a_corruption_of_what_was_recorded_is_found(course: Callable[[str], Course], name: str) -> None:
    found = []
    for client in COURSES:
        history = corrupted(course(client).history, name, seed=1)
        if history is not None:
            verdict = judge(history)
            assert CORRUPTIONS[name].found_by & set(verdict.errors), f"{client}: {verdict.text()}"
            found.append(client)

    assert found, "no history had a victim"


def late_commits(history: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """The commits of later generations that began after one of an earlier generation was done."""
    began: dict[int, int] = {}
    first: tuple[int, int] | None = None  # generation, line
    found = []
    for line, entry in enumerate(history):
        if entry.get("type") == "invoke":
            began[entry["process"]] = line
        commit = entry.get("offsets")
        if commit is None or commit["type"] != "ok" or commit["generation"] < 0:
            continue
        if first is None:
            first = commit["generation"], line
        elif commit["generation"] > first[0] and began[entry["process"]] > first[1]:
            found.append(commit)
    return found


def test_a_commit_of_a_generation_that_is_over_is_found_in_what_was_recorded(course: Callable[[str], Course]) -> None:
    found = 0
    for client in COURSES:
        history = json.loads(json.dumps(course(client).history))
        late = late_commits(history)
        if late:
            late[-1]["generation"] = 0
            assert "zombie-commit" in judge(history).errors, client
            found += 1

    assert found, "no group had two generations that committed"
