"""This module lists ways to corrupt a valid history, each with the rules of which at least one must find it.

The corruptions work on entries as they are parsed from JSON, and use nothing of the checker.
Invariant: a corruption returns False only if the history holds no victim for it, and has then changed nothing.
"""

import pickle
from collections.abc import Callable, Iterator
from random import Random
from typing import Any, NamedTuple

from odradek.sim.history.values import drawn

Entry = dict[str, Any]
History = list[Entry]


class Corruption(NamedTuple):
    corrupt: Callable[[History, Random], bool]
    found_by: frozenset[str]


CORRUPTIONS: dict[str, Corruption] = {}


def found_by(*errors: str) -> Callable[[Callable[[History, Random], bool]], Callable[[History, Random], bool]]:
    """Enter a corruption under its name; any of these findings is the right one."""

    def enter(corrupt: Callable[[History, Random], bool]) -> Callable[[History, Random], bool]:
        CORRUPTIONS[corrupt.__name__] = Corruption(corrupt, frozenset(errors))
        return corrupt

    return enter


# -- finding victims


class Run(NamedTuple):
    """The records of one key that one poll of one operation returned."""

    at: int  # entry of the completion
    key: str
    records: list[list[Any]]


def runs(history: History, *, ok: bool = True) -> Iterator[Run]:
    for at, entry in enumerate(history):
        if entry.get("f") in {"poll", "txn"} and entry["type"] != "invoke" and (entry["type"] == "ok" or not ok):
            for mop in entry.get("value") or ():
                if mop[0] == "poll" and len(mop) > 1:
                    yield from (Run(at, key, records) for key, records in mop[1].items())


def steady(history: History) -> Iterator[Run]:
    """Runs of operations during which nothing was rebalanced, by processes that never subscribed."""
    subscribers = {entry["process"] for entry in history if entry.get("f") == "subscribe"}
    for run in runs(history):
        if history[run.at]["process"] not in subscribers:
            yield run


def final_line(history: History) -> int:
    return next(at for at, entry in enumerate(history) if entry["f"] == "final")


def completions(history: History, f: str, type_: str) -> list[int]:
    return [at for at, entry in enumerate(history) if entry.get("f") == f and entry.get("type") == type_]


def invocation(history: History, at: int) -> Entry:
    process = history[at]["process"]
    return next(
        entry for entry in reversed(history[:at]) if entry.get("process") == process and entry["type"] == "invoke"
    )


def acked(history: History) -> list[tuple[int, list[Any]]]:
    """(entry, mop) of every acked plain send."""
    return [(at, mop) for at in completions(history, "send", "ok") for mop in history[at]["value"]]


def read_by_ok(history: History) -> set[tuple[str, str]]:
    return {(run.key, record[1]) for run in runs(history) for record in run.records}


def forget(history: History, key: str, value: str, *, since: int = 0) -> None:
    """Remove all reads of the value (after an entry)."""
    for run in runs(history, ok=False):
        if run.key == key and run.at >= since:
            run.records[:] = [record for record in run.records if record[1] != value]


def chosen(chance: Random, victims: Any) -> Any:
    found = list(victims)
    return chance.choice(found) if found else None


# -- what was lost


@found_by("lost-write", "unseen")
def an_acked_value_is_nowhere(history: History, chance: Random) -> bool:
    victim = chosen(chance, acked(history))
    if victim:
        forget(history, str(victim[1][1]), victim[1][2][1])
    return victim is not None


@found_by("vanished")
def a_value_that_was_read_is_gone_in_the_end(history: History, chance: Random) -> bool:
    last = final_line(history)
    run = chosen(chance, (run for run in runs(history) if run.at < last))
    if run:
        forget(history, run.key, chance.choice(run.records)[1], since=last)
    return run is not None


@found_by("torn-txn", "lost-write")
def half_a_transaction_is_nowhere(history: History, chance: Random) -> bool:
    read = read_by_ok(history)
    for at in sorted(completions(history, "txn", "ok"), key=lambda _: chance.random()):
        sends = [mop for mop in history[at]["value"] if mop[0] == "send"]
        if len(sends) > 1 and all((str(mop[1]), mop[2][1]) in read for mop in sends):
            forget(history, str(sends[0][1]), sends[0][2][1])
            return True
    return False


@found_by("offset-gap")
def an_offset_of_a_gapless_key_never_was(history: History, chance: Random) -> bool:
    """The record and its send are gone, the records behind it are not."""
    gapless = history[0]["value"]["gapless"]
    alone = [(at, mop) for at, mop in acked(history) if str(mop[1]) in gapless and len(history[at]["value"]) == 1]
    ends = {run.key: run.records[-1][1] for run in runs(history) if run.at > final_line(history)}
    victim = chosen(chance, ((at, mop) for at, mop in alone if ends.get(str(mop[1])) != mop[2][1]))
    if not victim:
        return False
    at, mop = victim
    forget(history, str(mop[1]), mop[2][1])
    started = next(place for place in range(at, -1, -1) if history[place] is invocation(history, at))
    del history[at], history[started]
    return True


# -- what was read in the wrong order


@found_by("int-poll-skip")
def one_poll_skips_a_record(history: History, chance: Random) -> bool:
    last = final_line(history)
    again = {(run.key, record[1]) for run in runs(history) if run.at > last for record in run.records}
    long = [run for run in steady(history) if run.at < last and len(run.records) > 2]
    run = chosen(chance, (run for run in long if (run.key, run.records[1][1]) in again))
    if run:
        del run.records[1]
    return run is not None


@found_by("int-nonmonotonic-poll")
def one_poll_reads_a_record_twice(history: History, chance: Random) -> bool:
    run = chosen(chance, steady(history))
    if run:
        run.records.insert(chance.randrange(len(run.records)), chance.choice(run.records))
    return run is not None


@found_by("int-nonmonotonic-poll")
def one_poll_swaps_two_records(history: History, chance: Random) -> bool:
    run = chosen(chance, (run for run in steady(history) if len(run.records) > 1))
    if run:
        at = chance.randrange(len(run.records) - 1)
        run.records[at : at + 2] = reversed(run.records[at : at + 2])
    return run is not None


def consecutive(history: History) -> Iterator[tuple[Run, Run]]:
    """Two runs of one key by one process, in operations that follow one another with no change of position between."""
    before: dict[tuple[Any, str], Run] = {}
    moved = {at for at, entry in enumerate(history) if entry.get("f") in {"assign", "seek"}}
    for run in steady(history):
        place = (history[run.at]["process"], run.key)
        earlier = before.get(place)
        if earlier and not any(history[at]["process"] == place[0] for at in range(earlier.at, run.at) if at in moved):
            yield earlier, run
        before[place] = run


@found_by("poll-skip")
def two_polls_skip_a_record_between_them(history: History, chance: Random) -> bool:
    long = [run for _, run in consecutive(history) if len(run.records) > 1 and run.at < final_line(history)]
    again = {(run.key, record[1]) for run in runs(history) if run.at > final_line(history) for record in run.records}
    run = chosen(chance, (run for run in long if (run.key, run.records[0][1]) in again))
    if run:
        del run.records[0]
    return run is not None


@found_by("nonmonotonic-poll")
def a_poll_reads_the_last_ones_last_record_again(history: History, chance: Random) -> bool:
    pair = chosen(chance, consecutive(history))
    if pair:
        pair[1].records.insert(0, pair[0].records[-1])
    return pair is not None


@found_by("nonmonotonic-send", "int-nonmonotonic-send")
def two_sends_of_a_process_landed_the_other_way_round(history: History, chance: Random) -> bool:
    by_process: dict[tuple[Any, int], list[list[Any]]] = {}
    for at, mop in acked(history):
        by_process.setdefault((history[at]["process"], mop[1]), []).append(mop)
    sends = chosen(chance, (mops for mops in by_process.values() if len(mops) > 1))
    if not sends:
        return False
    at = chance.randrange(len(sends) - 1)
    first, second = sends[at], sends[at + 1]
    swap = {first[2][1]: second[2][1], second[2][1]: first[2][1]}
    first[2][0], second[2][0] = second[2][0], first[2][0]
    for run in runs(history, ok=False):
        if run.key == str(first[1]):
            for record in run.records:
                record[1:] = [swap.get(record[1], record[1])] if record[1] in swap else record[1:]
    return True


# -- what was read and should not have been


@found_by("G1a")
def a_value_that_was_read_was_refused(history: History, chance: Random) -> bool:
    read = read_by_ok(history)
    victim = chosen(chance, (at for at, mop in acked(history) if (str(mop[1]), mop[2][1]) in read))
    if victim is not None:
        history[victim]["type"] = "fail"
    return victim is not None


@found_by("G1a")
def a_transaction_whose_value_was_read_was_aborted(history: History, chance: Random) -> bool:
    victim = chosen(chance, completions(history, "txn", "ok"))
    if victim is not None:
        history[victim]["type"] = "fail"
        history[victim].pop("offsets", None)
    return victim is not None


@found_by("precommitted-read")
def a_transaction_reads_its_own_write(history: History, chance: Random) -> bool:
    victim = chosen(chance, completions(history, "txn", "ok"))
    if victim is None:
        return False
    _, key, (offset, value) = next(mop for mop in history[victim]["value"] if mop[0] == "send")
    history[victim]["value"].append(["poll", {str(key): [[offset, value]]}])
    return True


@found_by("phantom")
def a_record_strays_to_another_key(history: History, chance: Random) -> bool:
    run = chosen(chance, runs(history))
    stray = run and chosen(chance, (other for other in runs(history) if other.key != run.key))
    if stray:
        chance.choice(run.records)[1] = stray.records[0][1]
    return bool(stray)


@found_by("phantom")
def a_value_comes_from_nowhere(history: History, chance: Random) -> bool:
    run = chosen(chance, runs(history))
    if run:
        chance.choice(run.records)[1] = drawn(run.key, "nobody", chance.randrange(1000))
    return run is not None


@found_by("corrupt-value")
def a_character_of_a_value_is_another(history: History, chance: Random) -> bool:
    run = chosen(chance, runs(history))
    if run:
        record = chance.choice(run.records)
        at = chance.randrange(len(record[1]))
        record[1] = record[1][:at] + chr(ord(record[1][at]) ^ 1) + record[1][at + 1 :]
    return run is not None


@found_by("corrupt-fields")
def a_timestamp_is_another(history: History, chance: Random) -> bool:
    record = chosen(chance, (record for run in runs(history) for record in run.records if len(record) > 2))
    if record:
        record[2] = {"timestamp": record[2]["timestamp"] + 1}
    return record is not None


@found_by("G1c-realtime")
def a_value_is_read_before_it_is_sent(history: History, chance: Random) -> bool:
    run = chosen(chance, (run for run in runs(history) if run.at > final_line(history)))
    if run:
        read = {run.key: [chance.choice(run.records)]}
        history[1:1] = [
            {"type": "invoke", "process": "seer", "f": "poll", "value": [["poll"]]},
            {"type": "ok", "process": "seer", "f": "poll", "value": [["poll", read]]},
        ]
    return run is not None


@found_by("G1c", "G1c-process", "G1c-realtime")
def two_transactions_read_each_other(history: History, chance: Random) -> bool:
    writers: dict[str, int] = {}
    for at in completions(history, "txn", "ok"):
        writers |= {mop[2][1]: at for mop in history[at]["value"] if mop[0] == "send"}
    readers = (run for run in runs(history) if history[run.at]["f"] == "txn")
    pairs = [(writers[record[1]], run.at) for run in readers for record in run.records if record[1] in writers]
    pair = chosen(chance, pairs)
    if not pair:
        return False
    _, key, (offset, value) = next(mop for mop in history[pair[1]]["value"] if mop[0] == "send")
    history[pair[0]]["value"].append(["poll", {str(key): [[offset, value]]}])
    return True


# -- offsets


@found_by("ack-offset-mismatch", "duplicate", "inconsistent-offsets")
def a_record_is_read_at_another_offset(history: History, chance: Random) -> bool:
    read = {value for at, mop in acked(history) for value in [mop[2][1]]}
    record = chosen(chance, (record for run in runs(history) for record in run.records if record[1] in read))
    if record:
        record[0] += chance.choice([1, 7, 1000])
    return record is not None


@found_by("inconsistent-offsets")
def two_readers_see_different_values_at_one_offset(history: History, chance: Random) -> bool:
    last = final_line(history)
    final = {(run.key, record[0]): record for run in runs(history) if run.at > last for record in run.records}
    early = [(run, record) for run in runs(history) if run.at < last for record in run.records]
    victim = chosen(chance, ((run, record) for run, record in early if (run.key, record[0]) in final))
    if not victim:
        return False
    run, record = victim
    offsets = sorted(offset for key, offset in final if key == run.key and offset != record[0])
    if not offsets:
        return False
    record[1:] = final[run.key, chance.choice(offsets)][1:]
    return True


@found_by("offset-reuse", "zero-offset")
def two_sends_are_told_one_offset(history: History, chance: Random) -> bool:
    first = chosen(chance, acked(history))
    second = first and chosen(
        chance, (entry for entry in acked(history) if entry[1][1] == first[1][1] and entry != first)
    )
    if second:
        second[1][2][0] = first[1][2][0]
    return bool(second)


@found_by("end-offset-below-ack")
def the_end_is_below_what_was_acked(history: History, chance: Random) -> bool:
    told = {}
    for at, mop in acked(history):
        told.setdefault(str(mop[1]), at)
    asked = [(at, key) for at in completions(history, "end-offsets", "ok") for key in history[at]["value"]]
    starts = {at: next(i for i in range(at, -1, -1) if history[i] is invocation(history, at)) for at, _ in asked}
    victim = chosen(chance, ((at, key) for at, key in asked if key in told and told[key] < starts[at]))
    if victim:
        history[victim[0]]["value"][victim[1]][0] = 0
    return victim is not None


@found_by("end-offset-regressed")
def the_end_goes_back(history: History, chance: Random) -> bool:
    asked = completions(history, "end-offsets", "ok")
    for later in sorted(asked, key=lambda _: chance.random()):
        start = next(i for i in range(later, -1, -1) if history[i] is invocation(history, later))
        for key, seen in history[later]["value"].items():
            before = [history[at]["value"][key][0] for at in asked if at < start]
            if before and max(before) > 0:
                seen[0] = chance.randrange(max(before))
                return True
    return False


# -- groups


def fetches(history: History) -> list[tuple[int, str, int]]:
    """(entry, key, offset) of every committed offset that was told."""
    asked = completions(history, "fetch-offsets", "ok")
    return [(at, key, told) for at in asked for key, told in history[at]["value"].items() if told is not None]


@found_by("committed-offset-phantom")
def an_offset_was_committed_by_nobody(history: History, chance: Random) -> bool:
    victim = chosen(chance, fetches(history))
    if victim:
        history[victim[0]]["value"][victim[1]] = 10**9
    return victim is not None


@found_by("committed-offset-regressed")
def a_committed_offset_is_forgotten(history: History, chance: Random) -> bool:
    sure = [at for at in completions(history, "commit", "ok") if invocation(history, at)["value"]]
    for at in sorted(completions(history, "fetch-offsets", "ok"), key=lambda _: chance.random()):
        start = next(i for i in range(at, -1, -1) if history[i] is invocation(history, at))
        keys = {key for commit in sure if commit < start for key in invocation(history, commit)["value"]}
        if keys:
            history[at]["value"][sorted(keys)[0]] = None
            return True
    return False


@found_by("committed-offset-aborted", "committed-offset-regressed")
def a_refused_commit_is_told(history: History, chance: Random) -> bool:
    told = {(key, offset): at for at, key, offset in fetches(history)}
    commits = [(at, invocation(history, at)["value"]) for at in completions(history, "commit", "ok")]
    places = [(key, offset) for _, value in commits for key, offset in value.items()]
    for at, value in sorted(commits, key=lambda _: chance.random()):
        alone = [(key, offset) for key, offset in value.items() if places.count((key, offset)) == 1]
        others = str(history[:1] + [entry.get("offsets") for entry in history])
        alone = [(key, offset) for key, offset in alone if f"'{key}': {offset}" not in others]
        if any(place in told and told[place] > at for place in alone):
            history[at]["type"] = "fail"
            return True
    return False


@found_by("zombie-commit")
def a_refused_commit_of_an_old_generation_is_accepted(history: History, chance: Random) -> bool:
    for at in sorted(completions(history, "commit", "fail"), key=lambda _: chance.random()):
        asked = invocation(history, at)
        start = history.index(asked)
        given = [
            event["generation"]
            for entry in history[:start]
            for event in entry.get("rebalance_log", ())
            if event["keys"]
        ]
        if 0 <= asked["generation"] < max(given, default=-1) and asked["value"]:
            history[at]["type"] = "ok"
            return True
    return False


@found_by("group-exclusivity")
def two_members_are_given_one_key(history: History, chance: Random) -> bool:
    logs = [(at, event) for at, entry in enumerate(history) for event in entry.get("rebalance_log") or ()]
    given = (
        (at, entry) for at, entry in logs if entry.get("event", "assigned") == "assigned" and entry["generation"] >= 0
    )
    victim = chosen(chance, ((at, event) for at, event in given if event["keys"]))
    other = victim and chosen(chance, (at for at in completions(history, "poll", "ok") if at != victim[0]))
    if not other:
        return False
    history[other]["rebalance_log"] = [{**victim[1], "keys": victim[1]["keys"][:1], "member": "another"}]
    return True


def corrupted(history: History, name: str, seed: int) -> History | None:
    """A corrupted copy; None: the history holds no victim."""
    copied = pickle.loads(pickle.dumps(history))  # Much faster than `deepcopy`.
    return copied if CORRUPTIONS[name].corrupt(copied, Random(seed)) else None
