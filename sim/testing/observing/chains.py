"""This module follows an input through several services, and explains what became of an HTTP request.

A *chain* is an input with the records that services have written because of it, and because of those. `diagnosis.py`
explains one step of a chain, which is what one service did with one record. This module finds the step in which the
input went wrong. It works on a `History`, in which a `Followed` is a record with all that happened to it, an `Action`
is one write of a service, and a position is an index into the events of the run.
"""

from typing import Final, NamedTuple

from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.detours import detour_of
from odradek.sim.testing.observing.diagnosis import CHECK_SENDS, DEADLY, LOST, NO_ACKS, Diagnosis, Finding
from odradek.sim.testing.observing.following import Action, Followed, History
from odradek.sim.testing.observing.observed import is_route, program_of_life

DUAL_WRITE: Final = (
    "That is a dual write: no transaction covers both writes. Store the record in an outbox table, in the same "
    "transaction as the rest, and publish it from there."
)
RESPOND_LATER: Final = "Respond only after the work is complete, which includes the acknowledgement of each send."


class Step(NamedTuple):
    """This is the step of a chain in which an input was lost or doubled."""

    finding: Finding
    service: str
    """The service that has taken the step; empty if the events do not show it."""
    earlier: list[Followed]
    """The records of the chain from the input up to, but without, `finding.record`."""


def failed_step(history: History, kind: str, source: Followed, target: str) -> Step:
    """Explain a loss or a duplicate in `target` that the judge has established for the input `source`."""
    actions = history.actions_on(target)
    writers = {program_of_life(action.who) for action in actions}
    linked_topics = {history.links[action.target].topic for action in actions if action.target in history.links}
    chains = _chains(source)
    received = [record for record in chains if not writers.isdisjoint(_receivers(history, record))]
    # The step begins with the first record of the chain that a writer of the target has received. A record of a topic
    # that is known to cause the writes to this target is preferred.
    record = max(received, key=lambda record: record.topic in linked_topics, default=source)
    diagnosis = Diagnosis(history)
    if kind == LOST and (skipped := _skipped_step(history, chains, writers, target)):
        return skipped
    if kind == LOST and (detour := detour_of(history, record, target)):
        # The detour may end with an equal copy in the record's own topic.
        last = record if record.sends and record.sends[-1].position > detour[-1].sends[-1].position else detour[-1]
        suspects = _receivers(history, last) or history.readers[last.topic]
        finding = diagnosis.lost_on_detour(record, last, target)
        return Step(finding, min(suspects) if len(suspects) == 1 else "", chains[record])
    suspects = writers & _receivers(history, record) or writers
    finding = diagnosis.established(kind, record, target)
    if kind == LOST and is_route(record.topic) and record.deliveries:
        finding = _explain_request(history, finding, actions)
    return Step(finding, min(suspects) if len(suspects) == 1 else "", chains[record])


def _skipped_step(
    history: History, chains: dict[Followed, list[Followed]], writers: set[str], target: str
) -> Step | None:
    """Return the step of a committed record that no writer of the target has received, although one reads its topic.
    All steps before that record were complete."""
    for record in list(chains)[1:]:
        readers = {name for other in history.topics[record.topic].values() for name in _receivers(history, other)}
        suspects = writers & readers
        if record.topic != target and suspects and suspects.isdisjoint(_receivers(history, record)):
            partition, offset = record.copies[0]
            finding = Diagnosis(history).uncommitted(partition, range(offset, offset + 1))
            if finding is not None and not record.deliveries:
                return Step(finding._replace(kind=LOST), min(suspects) if len(suspects) == 1 else "", chains[record])
    return None


def _chains(source: Followed) -> dict[Followed, list[Followed]]:
    """Return the input and each committed record that it has caused, with the records that have led to it."""
    chains: dict[Followed, list[Followed]] = {source: []}
    pending = [source]
    for record in pending:
        for actions in record.actions.values():
            for action in actions:
                if action.written is not None and action.written.copies and action.written not in chains:
                    chains[action.written] = [*chains[record], record]
                    pending.append(action.written)
    return chains


def _receivers(history: History, record: Followed) -> set[str]:
    return {program_of_life(history.events[position].who) for position in record.deliveries}


def _explain_request(history: History, finding: Finding, on_target: list[Action]) -> Finding:
    """Add the cause for which an HTTP request lacks an effect, if the events show it."""
    request = finding.record
    events = history.events
    delivery = min(request.deliveries)
    life = events[delivery].who
    response = history.response_to(request)
    is_accepted = response is not None and events[response].tag != observed.FAILED
    own = [action for actions in request.actions.values() for action in actions if action.who == life]
    attempts = [action for action in own if action in on_target]
    others = [action for action in own if action not in on_target and _took_effect(action)]
    if any("outbox" in action.target.lower() for action in others):
        return finding  # The request was stored for a relay, and the diagnosis has examined that relay.

    ends = (at for at in history.of_life(life, (observed.FAULT, observed.CRASH), delivery) if _is_end(events[at]))
    end = next(ends, None)
    went_on = any(
        action.who == life and _took_effect(action) and action.position > (response or delivery) for action in on_target
    )
    # The end of the process is no cause if it has written other inputs to the target after its response to this one.
    was_interrupted = end is not None and not (response is not None and went_on)
    evidence = tuple(position for position in (response, end if was_interrupted else None) if position is not None)
    if end is not None and was_interrupted:
        interruption = "crashed" if events[end].kind == observed.CRASH else events[end].text
        what_followed = f"and {interruption} before it had reached {finding.target}"
    elif attempts and not any(map(_took_effect, attempts)):
        what_followed = f"but its write to {finding.target} failed"
    elif response is not None and not is_accepted:
        what_followed = f"and then failed before it had reached {finding.target}"
    else:
        hint = "Look for an error that the service ignores, or for work that goes on after the response."
        return finding._replace(cause="", possibility=hint, evidence=evidence)

    if others:
        cause = f"{life} {_phrase(others[0])}, {what_followed}. {DUAL_WRITE}"
    elif is_accepted:
        cause = f"{life} confirmed the request, {what_followed}. {RESPOND_LATER if was_interrupted else CHECK_SENDS}"
    else:
        cause = f"{life} made another write for it, {what_followed}. {DUAL_WRITE}"
    tags = {events[action.position].tag for action in attempts}
    if observed.WITHOUT_ACKS in tags:
        cause += f" {NO_ACKS}"
    elif observed.WITHOUT_ALL_ACKS in tags:
        cause += " Its producer does not wait until all replicas have a record: set acks to all."
    return finding._replace(cause=cause, possibility="", evidence=evidence)


def _phrase(action: Action) -> str:
    return f"wrote it to {action.target}" if action.written is not None else f"completed {action.target} for it"


def _is_end(event: observed.Event) -> bool:
    return event.kind == observed.CRASH or event.detail in DEADLY


def _took_effect(action: Action) -> bool:
    """A send took effect if its record is in the log, even if its producer has never learned that."""
    return bool(action.written.copies if action.written is not None else action.took_effect)
