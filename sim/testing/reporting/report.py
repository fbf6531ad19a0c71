"""This module writes the part of a failure's report that says what led to it.

It follows the records that went wrong, step by step, and then lists the faults and the last output of the services.
`following.py` finds out what happened to each record, and `diagnosis.py` what of that went wrong.

Invariant: each line with a time is an event of the run. Advice appears only as the proven cause of a finding.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from odradek.sim.testing.observing import libraries, observed
from odradek.sim.testing.observing.chains import Step, failed_step
from odradek.sim.testing.observing.detours import detour_of
from odradek.sim.testing.observing.diagnosis import DOUBLED, LOST, REORDERED, Diagnosis, Finding
from odradek.sim.testing.observing.following import WORD, Followed, History, records_in
from odradek.sim.testing.observing.observed import (
    COMMIT,
    COMMIT_SENT,
    CRASH,
    FAULT,
    OUTPUT,
    REFUSED,
    Event,
    Partition,
    named,
)
from odradek.sim.testing.reporting.exceptions import first_exception
from odradek.sim.testing.reporting.redaction import without_secret_fields
from odradek.sim.testing.reporting.stacks import stacks_of
from odradek.sim.testing.scenarios.runs import Run

FINDINGS_SHOWN: Final = 2
STEPS_MAX: Final = 18
MENTIONS_MAX: Final = 3
"""The most lines of output that are shown because they mention a record."""
LINES_OF_A_KIND: Final = 3
FAULT_LINES: Final = 12
OUTPUT_LINES: Final = 8
LINE_CHARS_MAX: Final = 240
VALUE_CHARS_MAX: Final = 120
VALUES_SHOWN: Final = 3
LINGER_MS: Final = 10_000
"""The last fault of a node before a record's first step is shown if it began within this time."""
PROMISE_HEADLINES: Final = {
    observed.NO_STALL: "A partition stalls",
    observed.NOTHING_SKIPPED: "Records were skipped",
    "nothing lost": "Data was lost",
    "nothing twice in the output": "Data was duplicated",
    "all records are visible": "Records are hidden",
    "a condition comes true": "A condition stays false",
}
"""What has gone wrong if the built-in check with this name fails."""
HEADLINES: Final = PROMISE_HEADLINES | {
    observed.LOSS: "Data was lost",
    observed.DUPLICATE: "Data was duplicated",
    observed.WRONG_STATE: "The final state is wrong",
    observed.WRONG_ORDER: "Records are out of order",
    observed.NEW_OUTCOME: "An outcome is not approved",
    observed.NO_COMMIT: "A group never commits",
    observed.NO_OUTAGE: "A route stays out of service",
    observed.RECOVERY: "The service does not recover",
}
JUDGED: Final = (observed.LOSS, observed.DUPLICATE, observed.WRONG_STATE, observed.NEW_OUTCOME)
"""The rules whose failures the judge of `sim service` has established."""


def headline(run: Run) -> str:
    """Return one line that says what went wrong in a failed run."""
    line = (run.message or run.failure).strip().partition("\n")[0]
    return HEADLINES[run.rule] + line.removeprefix(run.rule) if run.rule in HEADLINES else line


def explanation(run: Run) -> list[str]:
    """Return the lines that explain a failed run. An empty line ends each section."""
    if run.is_complete:
        lines, is_explained = _findings(run)
    else:
        lines, is_explained = ["The run has too much data to follow single records.", ""], False
    lines += ["Faults and errors:", *(_incidents(run.events, is_explained) or ["  No fault had come."]), ""]
    steps = list(path_of(run)) if run.rule in JUDGED else []
    output = _output_during(run.events, steps) if steps else last_output(run)
    return lines + _logged_exception(run, output) + output + stacks_of(run.events)


def _output_during(events: Sequence[Event], steps: list[int]) -> list[str]:
    """Return the section with what the processes printed while they took these steps. A run goes on long after them, so
    its last output concerns other records."""
    lives = {events[position].who for position in steps}
    between = (events[position] for position in range(steps[0], steps[-1]) if position not in steps)
    lines = [_line(event) for event in between if event.kind == OUTPUT and event.who in lives]
    return ["The output of the services meanwhile:", *lines[-OUTPUT_LINES:], ""] if lines else []


def _logged_exception(run: Run, output: list[str]) -> list[str]:
    """Return the section with the first exception since the records of the failure were delivered, unless the
    `output` shows it anyway."""
    for position, event in enumerate(run.events):
        if event.kind == observed.DELIVERY and any(
            offsets.start in event.offsets.get(partition, ()) for partition, offsets in run.offsets.items()
        ):
            lines = list(map(_line, first_exception(run.events[position:])))
            if lines and lines[0] not in output:
                return ["The first exception after the delivery:", *lines, ""]
            break
    return []


def last_output(run: Run) -> list[str]:
    """Return the section with the last lines that the services have printed, if there are any."""
    output = [_line(event) for event in run.events if event.kind == OUTPUT] or [
        f"  {line[:LINE_CHARS_MAX]}" for line in run.output.splitlines()
    ]
    return ["The last output of the services:", *output[-OUTPUT_LINES:], ""] if output else []


def path_of(run: Run) -> dict[int, str]:
    """Return the steps of the first record that the report follows, by the indexes of their events."""
    if not run.is_complete:
        return {}
    history = History(run.events, run.logs, run.decoded)
    chosen, _, _ = _choose(run, history)
    return _path(history, min(chosen, key=_priority)) if chosen else {}


def _choose(run: Run, history: History) -> tuple[list[Finding], list[Finding], bool]:
    """Return the findings that explain a failure, all findings of the run, and whether the former are only a guess."""
    diagnosis = Diagnosis(history)
    if run.rule in JUDGED:
        return [step.finding for step in _failed_steps(run, history)], [], False
    findings = list(diagnosis.findings())
    chosen = _named_by_promise(run, diagnosis, findings) if run.offsets else _named_by_message(run.message, findings)
    if chosen or run.offsets:
        return chosen, findings, False
    explained = [finding for finding in findings if finding.cause or finding.possibility]
    # Many services do not keep the order of their records, and do not need to.
    return [finding for finding in explained if finding.kind != REORDERED] or explained, findings, bool(explained)


def _failed_steps(run: Run, history: History) -> list[Step]:
    """Return the step that went wrong for each input that the judge has named."""
    kind = DOUBLED if run.rule == observed.DUPLICATE else LOST
    inputs = [history.at[partition, offsets.start] for partition, offsets in run.offsets.items()]
    if run.rule == observed.NEW_OUTCOME:
        return [Step(Finding(run.rule, record, run.target, "came to that outcome"), "", []) for record in inputs]
    return [failed_step(history, kind, record, run.target) for record in inputs]


def _way_through_services(run: Run, history: History) -> Iterator[str]:
    """In a run with several services, yield the lines that name the one at fault, and show how the input came to it."""
    names = {observed.program_of_life(event.who) for event in run.events if event.kind == observed.START}
    for step in _failed_steps(run, history) if run.rule in JUDGED and len(names - {""}) > 1 else ():
        if step.service:
            yield from (f"The service {step.service} has {'lost' if step.finding.kind == LOST else 'doubled'} it.", "")
        if step.earlier:
            steps = {position: text for record in step.earlier for position, text in _steps(history, record).items()}
            positions = sorted(steps.keys() - _steps(history, step.finding.record).keys())
            lines = [_line(history.events[position]._replace(text=steps[position])) for position in positions]
            yield from ("It had come this far:", *lines[:STEPS_MAX], "")


def _priority(finding: Finding) -> tuple[bool, bool]:
    return not finding.cause, finding.kind != LOST


def _findings(run: Run) -> tuple[list[str], bool]:
    """Return the lines about the records that went wrong, and whether they have a proven cause."""
    history = History(run.events, run.logs, run.decoded)
    chosen, findings, is_guess = _choose(run, history)
    lines = ["The failure names no record. This happened in the run, and may have led to it:", ""] if is_guess else []
    lines += _way_through_services(run, history)
    sorts: dict[tuple[str, str], Finding] = {}
    for finding in sorted(chosen, key=_priority):
        if finding.cause or not sorts:
            sorts.setdefault((finding.kind, finding.target), finding)
    counts = Counter((finding.kind, finding.target) for finding in findings)
    for sort, finding in list(sorts.items())[:FINDINGS_SHOWN]:
        others = f" It is one of {counts[sort]} such records." if counts[sort] > 1 else ""
        noun = observed.noun_of(finding.record.topic)
        lines += [f"The {noun} {finding.record} {finding.symptom}.{others}", *_trail(history, finding)]
        unproven = f"The events do not prove a cause. {finding.possibility}".rstrip()
        if finding.kind != observed.NEW_OUTCOME:  # Only the user knows whether anything has gone wrong.
            lines.append(f"Cause: {finding.cause}" if finding.cause else unproven)
        lines.append("")
    return lines or list(_mentions(run)), any(finding.cause for finding in chosen)


def _named_by_promise(run: Run, diagnosis: Diagnosis, findings: list[Finding]) -> list[Finding]:
    def is_named(finding: Finding) -> bool:
        written = [action.written for action in finding.record.actions.get(finding.target, ()) if action.written]
        copies = (copy for record in (finding.record, *written) for copy in record.copies)
        return any(offset in run.offsets.get(partition, ()) for partition, offset in copies)

    if run.rule not in observed.GROUP_PROMISES:
        return list(filter(is_named, findings))
    return list(filter(None, (diagnosis.uncommitted(*item) for item in sorted(run.offsets.items()))))


def _named_by_message(message: str, findings: list[Finding]) -> list[Finding]:
    """Return the findings that an assertion's message most likely is about: those of one kind and target whose records
    it names, in the order in which it names them.

    A number in a message may be a count rather than the id of a record. So the groups of findings are compared by the
    share of their records that the message names.
    """
    order = {word: index for index, word in enumerate(dict.fromkeys(WORD.findall(message)))}
    sorts: dict[tuple[str, str], list[Finding]] = {}
    totals = Counter((finding.kind, finding.target) for finding in findings)
    for finding in findings:
        if order.keys() & finding.record.identities.keys():
            sorts.setdefault((finding.kind, finding.target), []).append(finding)
    if not sorts:
        return []
    best = max(sorts, key=lambda sort: (len(sorts[sort]) / min(totals[sort], 6), len(sorts[sort])))
    return sorted(sorts[best], key=lambda found: min(order.get(word, len(order)) for word in found.record.identities))


def _mentions(run: Run) -> Iterator[str]:
    """Yield the report's lines of service output that contain a number from the failure's message. They are shown when
    the failure cannot be traced to a record."""
    numbers = {word for word in WORD.findall(run.message) if not word.isalpha()}
    output = [event for event in run.events if event.kind == OUTPUT][:-OUTPUT_LINES]
    if lines := [_line(event) for event in output if numbers.intersection(event.text.replace(":", " ").split())]:
        yield from ("Output that mentions a value of the failure:", *lines[:MENTIONS_MAX], "")


# The steps of one record ---------------------------------------------------------------------------------------------


def _path(history: History, finding: Finding) -> dict[int, str]:
    events = history.events
    steps: dict[int, str] = {}
    for record in (*detour_of(history, finding.record, finding.target), finding.record):
        steps |= _steps(history, record)
    if finding.other is not None:
        for send in finding.other.actions.get(finding.target) or finding.other.sends:
            steps.setdefault(send.position, f"sent {finding.other}")
    for position in finding.evidence:
        steps.setdefault(position, events[position].text)
    if steps:
        steps = _circumstances(history, finding.record, steps) | steps
    return dict(sorted(steps.items()))


def _trail(history: History, finding: Finding) -> list[str]:
    lines = [_line(history.events[position]._replace(text=text)) for position, text in _path(history, finding).items()]
    if len(lines) > STEPS_MAX:
        half = STEPS_MAX // 2
        lines[half:-half] = [f"           and {len(lines) - STEPS_MAX} more steps"]
    return lines


def _steps(history: History, record: Followed) -> dict[int, str]:
    """Return the text for each event in which the record takes part, by the index of the event."""
    events = history.events
    steps: dict[int, str] = {}
    # The acknowledgement of the scenario's write may come after the first delivery, and would only confuse there.
    for position, event in enumerate(events[: min(record.deliveries, default=len(events))]):
        if event.kind == observed.ACK and any(offset in event.offsets.get(at, ()) for at, offset in record.copies):
            steps[position] = "wrote it"
    if (response := history.response_to(record)) is not None:
        steps[response] = events[response].text
    for delivery in record.deliveries:
        if observed.is_route(record.topic) or observed.is_table(record.topic):
            steps[delivery] = "inserted it" if observed.is_table(record.topic) else "received it"
            continue
        steps[delivery] = f"received it, in {observed.spans(_only(events[delivery], record, delivery))}"
        sent = history.commit_past(record, delivery, (COMMIT_SENT,))
        commit_response = history.commit_past(record, delivery, (COMMIT, REFUSED))
        for position in filter(None, (sent if commit_response is None else None, commit_response)):
            steps[position] = events[position].text
    linked = [action for actions in record.actions.values() for action in actions]
    for action in dict.fromkeys([*record.sends, *linked, *history.unlinked_actions(record)]):
        is_another = action.position in steps and action.written is None
        steps[action.position] = f"{steps[action.position]}; {action.description}" if is_another else action.description
        if action.written is None:
            continue
        steps[action.position] += f" as {_value(action.written.value)}"
        if action.response is None:
            steps[action.position] += ", and got no response"
        elif action.location is None:
            steps[action.response] = events[action.response].text
        else:
            steps[action.response] = f"had it acknowledged, as {named(action.location[0])} at {action.location[1]}"
        if action.header is not None and action.header.is_transactional:
            ends = history.of_life(action.who, (observed.TRANSACTION, COMMIT), action.position)
            if (end := next(ends, None)) is not None:
                steps[end] = events[end].text
    return steps


def _value(value: bytes | None) -> str:
    if value is None:
        return "a tombstone"
    text = without_secret_fields(value[: 4 * VALUE_CHARS_MAX]).decode(errors="backslashreplace")
    text = text[:VALUE_CHARS_MAX] + "…" * (len(text) > VALUE_CHARS_MAX)
    return text if text.isprintable() else repr(text)


def with_values(event: Event, decoded: Mapping[bytes, bytes]) -> str:
    """Return the text of an event. For a send, it has the first values, as JSON if they are in `decoded`."""
    if event.kind != observed.SEND:
        return event.text
    values = [record.value for data in event.batches.values() for _, record in records_in(data)]
    shown = (_value(value and decoded.get(value, value)) for value in values[:VALUES_SHOWN])
    more = f" and {len(values) - VALUES_SHOWN} more" * (len(values) > VALUES_SHOWN)
    return f"{event.text}: {', '.join(shown)}{more}" if values else event.text


def _only(event: Event, record: Followed, delivery: int) -> dict[Partition, range]:
    partition = record.deliveries[delivery][0][0]
    return {partition: event.offsets[partition]}


def _circumstances(history: History, record: Followed, steps: dict[int, str]) -> dict[int, str]:
    """Return the faults between the steps of a record, and the output that mentions it."""
    events = history.events
    first, last = min(steps), max(steps)
    lives = {events[position].who for position in steps}
    found: dict[int, str] = {}
    mentions = 0
    previous_fault = max(
        (at for at in range(first) if events[at].kind == FAULT and "#" not in events[at].who), default=-1
    )
    for position, event in enumerate(events):
        is_between = first < position < last
        if event.kind == FAULT and event.detail in observed.LOST_REPLIES:
            concerns = position - 1 in steps
        elif event.kind == FAULT and "#" not in event.who:  # It is a fault of a node or of a database.
            concerns = is_between or (position == previous_fault and event.ms > events[first].ms - LINGER_MS)
        elif event.kind == OUTPUT:
            concerns = mentions < MENTIONS_MAX and event.who in lives and _is_mentioned(record, event.text)
            mentions += concerns
        else:
            concerns = is_between and event.who in lives and event.kind in (FAULT, CRASH, observed.LEFT)
        if concerns:
            found[position] = event.text
    return found


def _is_mentioned(record: Followed, line: str) -> bool:
    """Return whether a line of output contains a word that identifies the record. A number that is part of a time or of
    an address does not count."""
    parts = (part.strip(":.") for part in line.split())
    words = (word for part in parts if ":" not in part and "." not in part for word in WORD.findall(part))
    return any(word in record.identities for word in words)


# The run as a whole --------------------------------------------------------------------------------------------------


def _incidents(events: Sequence[Event], is_explained: bool) -> list[str]:
    """Return the faults and errors in the order of their times, with only the first few of each kind.

    If nothing explains the failure, the lines also show the rebalances that could have made a service's state stale.
    """
    kinds = (FAULT, CRASH, REFUSED, observed.WRITE_REFUSED, observed.LOGIN_REFUSED, observed.UNSUPPORTED)
    incidents = [event for event in events if event.kind in kinds]
    for event in events:
        if event.kind == observed.DEFECT and event.tag != libraries.SKIPPED_BROKER:  # That one needs a lost record.
            incidents.append(event._replace(text=f"{event.text}. {libraries.advice(event.tag)}"))
    counts: Counter[tuple[str, bool]] = Counter()
    lines = []
    for event in sorted([*incidents, *(() if is_explained else _returns(events))], key=lambda event: event.ms):
        is_lost_reply = event.kind == FAULT and event.detail in observed.LOST_REPLIES
        counts[event.kind, is_lost_reply] += 1
        if counts[event.kind, is_lost_reply] <= (
            FAULT_LINES if event.kind == FAULT and not is_lost_reply else LINES_OF_A_KIND
        ):
            lines.append(_line(event, shorten=False))
    left_out = counts.total() - len(lines)
    return [*lines, f"           and {left_out} more of these kinds"] if left_out else lines


def _returns(events: Sequence[Event]) -> Iterator[Event]:
    """Yield an event for each partition that returns to a service process after another process has read it."""
    readers: dict[tuple[str, Partition], list[str]] = {}
    for event in events:
        for partition in event.offsets:
            before = readers.setdefault((event.detail, partition), [])
            if event.kind == observed.DELIVERY and before[-1:] != [event.who]:
                before.append(event.who)
            elif event.kind == observed.ASSIGNED and event.who in before[:-1] and before[-1] != event.who:
                text = f"got {named(partition)} back after {before[-1]} had read it"
                yield event._replace(text=f"{text}: if it has state that it kept across the revocation, that is stale")


def _line(event: Event, shorten: bool = True) -> str:
    text = event.text.partition("\n")[0] if event.kind == CRASH else event.text.replace("\n", " ")
    if shorten and len(text) > LINE_CHARS_MAX:
        text = text[:LINE_CHARS_MAX] + "…"
    return f"{event.ms / 1000:7.2f} s  {event.who} {'printed: ' * (event.kind == OUTPUT)}{text}"
