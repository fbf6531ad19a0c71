"""This module follows a record through the topics in which it waits for another attempt, such as retry topics.

A service that cannot write a record's effect to its *target*, such as a table, may pass the record on to a topic that
the system reads again. The records written in this way are its *detour*. Topic names do not matter. A topic that is
written in addition to the target, such as an audit topic, is no detour.
"""

from typing import Final

from odradek.sim.testing.observing.following import Action, Followed, History
from odradek.sim.testing.observing.observed import program_of_life

SIBLINGS_MAX: Final = 200
"""The number of records of a topic that are examined to decide whether another topic is a detour for them."""


def detour_of(history: History, record: Followed, target: str) -> list[Followed]:
    """Return the detour that a record has taken on its way to a target, in the order in which it was last sent."""
    if not target:
        return []
    writes = history.actions_on(target)
    passed_on = _passed_on(history, record, target)
    topics = {own.topic for own in passed_on}
    if topics and any(write.target in history.links for write in writes):
        topics -= _written_beside(history, record.topic, target)
    elif writers := {program_of_life(write.who) for write in writes}:
        # The writes name no record, so only their writers show which topics can lead there.
        topics = {topic for topic in topics if writers & history.readers[topic]}
    return sorted((own for own in passed_on if own.topic in topics), key=lambda own: own.sends[-1].position)


def _passed_on(history: History, record: Followed, target: str) -> list[Followed]:
    """Return the committed records that stem from a record, in the topics other than `target` that have a reader."""
    topics = [topic for topic in history.readers if topic != target]
    unlinked = [send for topic in topics if topic not in history.links for send in history.actions.get(topic, ())]
    chain = [record]
    for own in chain:
        linked = (send for topic in topics for send in own.actions.get(topic, ()))
        received = {history.events[delivery].who: delivery for delivery in reversed(own.deliveries)}
        later = (send for send in unlinked if send.position > received.get(send.who, send.position))
        for send in (*linked, *(send for send in later if _repeats(send, own) or _repeats(send, record))):
            if send.written is not None and send.written.copies and send.written not in chain:
                chain.append(send.written)
    return chain[1:]


def _repeats(send: Action, record: Followed) -> bool:
    """Return whether a send has the value or an id of a record. A retry topic often gets too few records for
    `following.py` to link it to its source. An id that is a plain number or word counts only in a field with the same
    name as in the record."""
    names = [field for field, word in record.fields.items() if isinstance(field, str) and word in record.identities]
    is_copy = send.written is not None and send.written.value == record.value and send.written.key in (None, record.key)
    if is_copy or any(send.fields.get(name) == record.fields[name] for name in names):
        return True
    return any(word in record.identities for word in send.fields.values() if not (word.isdigit() or word.isalpha()))


def _written_beside(history: History, topic: str, target: str) -> set[str]:
    """Return the topics that are written in addition to `target`: a record of `topic` was passed on to them, but its
    effect reached `target` without going through them."""
    writes = set(history.actions_on(target))
    events = history.events
    beside: set[str] = set()
    for record in list(history.topics[topic].values())[:SIBLINGS_MAX]:
        # After a second delivery to one group, a record may have both a retry and its effect.
        if len({events[delivery].detail for delivery in record.deliveries}) < len(record.deliveries):
            continue
        passed_on = _passed_on(history, record, target)
        deliveries = [delivery for own in passed_on for delivery in own.deliveries]
        for write in writes.intersection(action for actions in record.actions.values() for action in actions):
            writer = program_of_life(write.who)
            came_through = any(at < write.position and program_of_life(events[at].who) == writer for at in deliveries)
            if write.took_effect and not came_through:
                beside.update(own.topic for own in passed_on)
    return beside
