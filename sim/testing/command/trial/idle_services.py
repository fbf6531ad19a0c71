"""This module recognises a service of a system that does nothing useful in the plain reference.

The effects of its neighbours would otherwise earn the system a pass, although this service was never tested.
"""

from collections.abc import Sequence

from odradek.sim.testing.command.profile.profile import WRITES
from odradek.sim.testing.command.trial.setup_problems import LOGGED_ERROR
from odradek.sim.testing.judging.model import SETUP, Role, ServiceTest
from odradek.sim.testing.judging.roles import DEAD_LETTER_NAME, FAILURE_NAME, GIVING_UP, LOG_NAME, RETRY_NAME, matches
from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.observed import FAILED, Event, program_of_life
from odradek.sim.testing.scenarios.world import PromiseBroken


def check_each_service(test: ServiceTest, events: Sequence[Event]) -> None:
    """Raise `PromiseBroken` for the first service that is of no use. `events` are all events of the run."""
    if len(test.services) == 1:
        return
    ignored = [pattern for pattern in test.demands.names(Role.IGNORED) if "service " in pattern]
    names = [own.name for own in test.services if not any(matches(name, f"the service {own.name}") for name in ignored)]
    assignments = [event for event in events if event.kind == observed.ASSIGNED]
    empty_topics = _empty_topics(test, events)
    # A service that fails leaves those behind it without work, so it is reported first.
    receivers = {program_of_life(event.who) for event in events if _inputs_in(event)}
    first_input = next((position for position, event in enumerate(events) if _inputs_in(event)), 0)
    for name in sorted(names, key=lambda name: name not in receivers):
        own = [event for event in events[first_input:] if program_of_life(event.who) == name]
        read = {topic for event in assignments if program_of_life(event.who) == name for topic, _ in event.offsets}
        if problem := _problem(test, own, sorted(read), empty_topics):
            advice = f"If that is right, as for one that only handles failures, give --ignore 'service {name}'"
            raise PromiseBroken(f"{SETUP}: without any fault, the service {name} {problem}. {advice}")


def _problem(test: ServiceTest, own: list[Event], read: list[str], empty_topics: list[str]) -> str:
    """Describe why a service with these events, which reads these topics, is of no use; empty if it is of use."""
    if any(_is_useful(test, event) for event in own):
        return ""
    if refusal := next((event for event in own if event.kind == observed.SERVICE_REPLY), None):
        return f"accepts no call: at {refusal.detail}, it {refusal.text}"
    if not (inputs := sum(map(_inputs_in, own))):
        if any(_may_stay_empty(test, topic) for topic in read) or not (read or test.sees_all_calls):
            return ""
        return "gets no record and no call, and writes nothing" + f". It reads {', '.join(read)}" * bool(read)
    errors = sum(event.kind == observed.OUTPUT and bool(LOGGED_ERROR.search(event.text)) for event in own)
    if errors and not any(LOGGED_ERROR.search(str(record.fields)) for record in test.inputs):  # They are no echoes.
        if errors >= inputs:
            return "logs an error for each record, and writes nothing"
        if not any(span.start for event in own if event.kind == observed.COMMIT for span in event.offsets.values()):
            return "stops consuming after an error, and writes nothing"
    return f"writes nothing, and the topic {empty_topics[0]} stays empty" if empty_topics else ""


def _is_useful(test: ServiceTest, event: Event) -> bool:
    """Return whether an event is a response, or a write of something other than logs and dead letters."""
    if event.tag == FAILED:
        return False
    if event.kind == observed.SERVICE_CALL:
        return not event.detail.startswith("GET ")
    if event.kind in (observed.SEND, observed.HTTP_CALL):
        targets = [*(topic for topic, _ in event.batches), *(change.target for change in event.changes)]
        return not all(_is_for_errors(test, target) for target in targets)
    return event.kind in (*WRITES, observed.SERVICE_REPLY, observed.RESPONSE)


def _is_for_errors(test: ServiceTest, target: str) -> bool:
    roles = {role for name, role in test.demands.roles.items() if matches(name, target)}
    if roles:
        return bool(roles & {Role.DEAD_LETTERS, Role.IGNORED})
    return bool(DEAD_LETTER_NAME.search(target) or LOG_NAME.search(target))


def _inputs_in(event: Event) -> int:
    """Return the number of records, requests and calls whose arrival an event shows."""
    if event.kind == observed.DELIVERY:
        return sum(map(len, event.offsets.values()))
    return int(event.kind == observed.SERVICE_REPLY)


def _empty_topics(test: ServiceTest, events: Sequence[Event]) -> list[str]:
    """Return the topics of the file that nothing has written or subscribed to, and whose role does not explain that."""
    used = {topic for event in events for topic, _ in (*event.batches, *event.offsets)}
    return [topic for topic in test.declared_topics if topic not in used and not _may_stay_empty(test, topic)]


def _may_stay_empty(test: ServiceTest, topic: str) -> bool:
    """Return whether the role or the name of a topic says that only failures may reach it."""
    names = [name for name, role in test.demands.roles.items() if role is not Role.OUTPUT]
    is_for_failures = any(pattern.search(topic) for pattern in (DEAD_LETTER_NAME, FAILURE_NAME, RETRY_NAME, GIVING_UP))
    return is_for_failures or any(matches(name, topic) for name in names)
