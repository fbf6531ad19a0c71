"""The rule for every reading: its result is right, or says that it is not.

* A result that is not marked as incomplete is the true answer for its user.
* A result that is marked still shows nothing false, such as 0 for an unknown lag, or "No groups".
* Without a fault and with every permission, no result is marked. A slow line is no fault.

A command marks its result with its exit code, because a script reads no warning. A shim keeps the exit code of Kafka's
tool, so it warns. A page shows a notice, and a method raises `ClientError`.
"""

import re
import tempfile
from collections import Counter
from contextlib import closing
from functools import partial
from typing import NamedTuple

from odradek.io.client.errors import ClientError
from tests.io.partial.table import MARKED, Called, Printed, Reading
from tests.io.partial.truth import Facts, Perhaps, View
from tests.io.partial.world import SLOW_ROUND_TRIP_MS
from tests.support.lab_console import LabConsole

FAULT_TIMEOUT_S = 5
"""The timeout while a node is away. It only saves the time of the simulation."""

SHIM_MARKS = re.compile(r"^(?:Warning: .* not shown|Error|Skip getting|WARN )", re.MULTILINE)
PAGE_MARKS = re.compile(r"Not allowed|not checked|no leader and were not read|may not ")
CLAIM_OF_NOTHING = re.compile(
    r"^No (?!response|answer|events|broker with|.*may describe)\w+|none known|is empty", re.MULTILINE
)
UNCHECKED = re.compile(r"Not checked \((.*?)\)")
READS_RECORDS = ("consume", "sql", "export", "backup", "/query")
"""These readings cannot be complete while an open transaction hides committed records."""


class Result(NamedTuple):
    facts: Counter[str]
    is_marked: bool
    text: str
    """All that the user gets to see."""


def counted(facts: Facts) -> Counter[str]:
    return Counter(" ".join(map(str, fact)) if isinstance(fact, tuple) else str(fact) for fact in facts)


def read(reading: Reading, view: View) -> Result:
    if isinstance(reading, Called):
        return _call(reading, view)
    with tempfile.TemporaryDirectory() as home:
        line = reading.line.format(topic=view.topic, group=view.group, txn=view.txn, path=f"{home}/new")
        is_marked, out, err = _open(line, view) if line.startswith("/") else _run(reading, line, view)
    lines = [" ".join(line.split()) for line in f"{out}\n{err}".splitlines()]
    facts = [fact for line in lines for fact in re.findall(reading.pattern, line)]
    return Result(counted(set(facts) if reading.repeats else facts), is_marked, f"{out}\n{err}")


def _call(reading: Called, view: View) -> Result:
    patience = {"patience_s": FAULT_TIMEOUT_S, "deadline_s": 3 * FAULT_TIMEOUT_S} if view.world.faults else {}
    with view.world.lab.client(view.user, **patience) as client:
        try:
            facts = counted(reading.read(client, view))
        except ClientError as error:
            return Result(Counter(), True, str(error))
    return Result(facts, bool(facts.pop(MARKED, 0)), "")


def _run(reading: Printed, line: str, view: View) -> tuple[bool, str, str]:
    code, out, err, _ = view.world.lab.run(line, view.user, timeout_s=FAULT_TIMEOUT_S if view.world.faults else None)
    says_so = SHIM_MARKS.search(f"{out}\n{err}") if line.startswith("kafka-") else code and "not checked" in out
    return code != reading.code or bool(says_so), out, err


def _open(line: str, view: View) -> tuple[bool, str, str]:
    with closing(LabConsole(partial(view.world.lab.client, view.user, patience_s=2))) as console:
        console.refresh()
        status, text, notices = console.open(line)
    return status != 200 or bool(notices or PAGE_MARKS.search(text)), text, notices


def problem_of(reading: Reading, view: View) -> str:
    """Make a reading, and say how it breaks the rule, or return ""."""
    result, facts = read(reading, view), list(reading.truth(view))
    truth, required = counted(facts), counted(fact for fact in facts if not isinstance(fact, Perhaps))
    is_right = required <= result.facts <= truth
    if not result.is_marked:
        problem = "" if is_right else "is wrong, and does not say so"
    elif not view.world.has_obstacle(view.user) and not _has_excuse(reading, view, result, is_right):
        problem = "is marked without a reason"
    elif not reading.is_sum and not result.facts <= truth:
        problem = "shows something false"
    else:
        problem = "claims that there is nothing" if not is_right and CLAIM_OF_NOTHING.search(result.text) else ""
    return problem and f"`{reading.name}` {problem}: {dict(result.facts)}, for {dict(truth)}\n{result.text}"


def _has_excuse(reading: Reading, view: View, result: Result, is_right: bool) -> bool:
    if reading.name in ("cluster check", "/check") and is_right and (unchecked := UNCHECKED.findall(result.text)):
        # Without a registry, only its records show whether a topic has a schema.
        logs_of = view.world.logs_of
        return all(
            name in view.topics and not any(log.readable for log in logs_of(name).values()) for name in unchecked
        )
    if reading.name.startswith("/") and view.world.lab.line.round_trip_ms == SLOW_ROUND_TRIP_MS and is_right:
        return True  # A page waits only briefly for its remarks, such as the recent writers of a topic.
    logs = view.world.logs.values() if reading.name.startswith("backup") else dict(view.logs).values()
    return reading.name.startswith(READS_RECORDS) and any(log.hides_committed for log in logs)
