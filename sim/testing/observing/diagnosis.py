"""This module finds the records of a run that were lost, doubled, reordered or skipped, and the cause of each.

A *run* is one simulation of the user's services under faults, and a *position* is an index into its list of events. A
*life* is one process of a service, from its start to its end, such as `billing-2#1`. A *target* is what a service
writes to: a topic, a table, an HTTP route, or a *ledger* (a list that stands in for a database). An *action* is one
attempt at such a write. A target's *link* names the topic whose records cause the writes; it is *direct* if the writer
has consumed those records itself (`following.py`).

Invariant: a finding has a cause only if the events show every step of it. A record that merely lacks an effect may have
been filtered out on purpose, so such a finding has no cause, and no advice.
"""

import re
from collections.abc import Iterator
from functools import cached_property
from itertools import pairwise
from typing import Final, NamedTuple

from odradek.sim.testing.observing import libraries, observed
from odradek.sim.testing.observing.following import Action, Followed, History, Location
from odradek.sim.testing.observing.observed import (
    COMMIT,
    COMMIT_SENT,
    CRASH,
    FAULT,
    REFUSED,
    Partition,
    program_of_life,
    service_of,
)

LOST: Final = "lost"
DOUBLED: Final = "doubled"
REORDERED: Final = "reordered"
ABORTED: Final = "aborted"
UNCOMMITTED: Final = "uncommitted"
"""The kind of finding for a record that a failed check of the scenario names: the consumer group has skipped the
record, or stalls at it."""

DEADLY: Final = ("kill", "stop")
INTERRUPTING: Final = (*DEADLY, "pause", "cut")
CRASHES_FOR_POISON: Final = 3
"""The fewest crashes after deliveries of one record for which that record is reported as their cause."""
FUTILE_COMMITS: Final = 3
"""The fewest refused commits of a former member that show that it repeats its commit instead of joining again."""
WORKING_MS: Final = 10_000
"""A process that ends within this time after a delivery may still have been working on it."""
HELD_MS: Final = 500
"""A record that is sent so long after its delivery has waited in the service, and not only in its producer."""
ASCENDING_SHARE: Final = 0.7
"""The numbers in records count as their intended order if they ascend in at least this fraction of adjacent pairs."""
IDEMPOTENT: Final = "Make the effect idempotent, for example with a unique key from the record."
COMMITTED_EARLY: Final = (
    "Unless the service leaves this record out on purpose, its offset was committed before its work was done. Look "
    "for an automatic commit, or for work that is still in a buffer."
)
LOST_JOIN: Final = (
    "The coordinator lost power while the members waited for JoinGroup, so their connections were never closed. A "
    "client waits for that response as long as a rebalance may take. Lower max.poll.interval.ms."
)
LIMITED_RETRIES: Final = (
    "Look for an error handler that skips a record after its last attempt, as Spring's DefaultErrorHandler does by "
    "default. Retry without a limit, write a dead letter, or exit."
)
NO_ACKS: Final = (
    "Its producer has acks=0, so a send counts as successful even if no broker has the record. Set acks to all."
)
STAYS_PAUSED: Final = "Look for a partition that is paused and never resumed, or for a consumer that no longer polls."
CHECK_SENDS: Final = "Check the result of every send, and do not go on past a record that was not written."


class Finding(NamedTuple):
    """A finding is one thing that went wrong with one record."""

    kind: str
    record: Followed
    target: str
    """The topic, table, route or ledger in which it went wrong; empty if there is none."""
    symptom: str
    """What went wrong, as the rest of a sentence whose subject is the record, such as "never reached orders"."""
    cause: str = ""
    """What happened and what to do about it; empty unless the events prove it."""
    evidence: tuple[int, ...] = ()
    """The indexes of events that the report must show besides those of the record."""
    other: Followed | None = None
    """If the record is out of order: the later record that has overtaken it."""
    possibility: str = ""
    """A cause that fits the events, but depends on something that they cannot show."""


Cause = tuple[str, tuple[int, ...]]
"""The `cause` and the `evidence` of a finding."""
UNKNOWN: Final[Cause] = ("", ())


class Diagnosis:
    """A diagnosis examines the history of one run."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._events = history.events

    def findings(self) -> Iterator[Finding]:
        """Yield the records that were lost, doubled, reordered or read although aborted, for each topic, table, HTTP
        route or ledger that the services write to."""
        history = self._history
        for target, actions in history.actions.items():
            link, is_topic = history.links.get(target), actions[0].written is not None
            if any(self._events[action.position].tag == observed.OVERWRITES for action in actions):
                yield from self._stale_writes(target)
            elif is_topic and not history.was_read_after(target, actions[0].position):
                continue
            elif link is not None:
                attempts = {record: record.actions.get(target, []) for record in history.topics[link.topic].values()}
                yield from self._miscounted(target, attempts)
                yield from self._reordered(target, attempts) if is_topic else ()
            elif is_topic:
                attempts = {record: record.sends for record in history.topics[target].values() if record.sends}
                yield from self._miscounted(target, attempts)
                yield from self._reordered(target, attempts)
        yield from self._aborted_reads()

    def established(self, kind: str, record: Followed, target: str) -> Finding:
        """Explain a loss or a duplicate that the comparison with a run without faults has established. The last word
        of `target` is the name of the topic, the table or the route."""
        name = re.compile(rf'(^|[ ."]){re.escape(target.rsplit(maxsplit=1)[-1])}($|[ "])')
        for found in self.findings():
            explains = found.cause or (kind == DOUBLED and found.possibility)
            if explains and (found.kind, found.record) == (kind, record) and name.search(found.target):
                return found
        deliveries = list(record.deliveries)
        if kind == DOUBLED:
            finding = Finding(kind, record, target, f"reached {target} too often")
            if len(deliveries) < 2:
                return finding
            if observed.is_route(record.topic):
                advice = "Recognise a repetition by its idempotency key, and pass that key on"
                return finding._replace(possibility=f"Its client got no response, and sent it again. {advice}.")
            life = self._events[deliveries[0]].who
            reason, evidence = self._why_not_committed(life, deliveries[0], deliveries[1])
            text = f"It was delivered again: {life} {reason}. {IDEMPOTENT}"
            return finding._replace(possibility=text, evidence=evidence)
        finding = Finding(kind, record, target, f"lacks an effect in {target} that it has without faults")
        if observed.is_table(record.topic):
            cause, evidence = self._why_not_relayed(record, record.actions.get(target, []))
            return finding._replace(cause=cause, evidence=evidence)
        for delivery in reversed(deliveries):
            if (commit := self._history.commit_past(record, delivery, (COMMIT_SENT, COMMIT))) is not None:
                return self._with_commit(finding, delivery, commit)
        return finding

    def lost_on_detour(self, record: Followed, last: Followed, target: str) -> Finding:
        """Explain an established loss of a record that a service has rightly passed on, in the end as `last`."""
        finding = Finding(LOST, last, target, f"lacks an effect in {target} that it has without faults")
        acknowledged = (send.location for send in reversed(last.sends) if send.location in last.copies)
        partition, offset = location = next(acknowledged, None) or last.copies[-1]
        deliveries = [delivery for delivery, locations in last.deliveries.items() if location in locations]
        for delivery in reversed(deliveries):
            if (commit := self._history.commit_past(last, delivery, (COMMIT_SENT, COMMIT))) is not None:
                finding = self._with_commit(finding, delivery, commit)
                text = f"It was passed on to {last.topic}, and received from there."
                if finding.cause:
                    return finding._replace(record=record, cause=f"{text} {finding.cause}")
                hint = f"If a record may end in that topic, give --dead-letters {last.topic}."
                return finding._replace(record=record, possibility=f"{text} {finding.possibility} {hint}")
        stall = self.uncommitted(partition, range(offset, offset + 1))
        assert stall is not None
        for position, event in enumerate(self._events):
            if event.kind == observed.RESET and event.offsets.get(partition, range(0)).start > offset:
                stall = stall._replace(cause=_began_at_end(event), evidence=(position,))
                break
        fate = "has not committed it" if deliveries else "has never received it"
        text = f"It still waits in {observed.located(*location)}. The system subscribes to that topic, but {fate}."
        cause = stall.cause and f"{text} {stall.cause}"
        return Finding(
            LOST, record, target, finding.symptom, cause, stall.evidence, possibility=f"{text} {STAYS_PAUSED}"
        )

    def _with_commit(self, finding: Finding, delivery: int, commit: int) -> Finding:
        """Add to an established loss what the events show around the commit that has passed its record."""
        life = self._events[commit].who
        for cause, evidence in (
            self._left_out_by_library(finding.target, delivery, commit),
            self._given_up(finding.record, finding.target, delivery, commit),
        ):
            if cause:
                return finding._replace(cause=cause, evidence=evidence)
        text = f"{life} committed past it before it reached {finding.target}"
        writes = (observed.ACK, observed.DATABASE_COMMIT, observed.HTTP_CALL, observed.MAIL)
        end = self._end_of(life, commit)
        faults = [at for at in range(commit) if self._events[at].detail.startswith("db-")][-1:]
        was_working = end is not None and self._events[end].ms - self._events[delivery].ms < WORKING_MS
        is_untouched = len(finding.record.deliveries) == 1 and not finding.record.actions and not faults
        if end and was_working and is_untouched and not any(self._history.of_life(life, writes, commit, end)):
            cause = f"{text}, and then {self._ending(end)}. Commit an offset only after its work is complete."
            return finding._replace(cause=cause, evidence=(commit, end))
        hint = "Look for an error that the service ignores, for work in a buffer, or for state that a restart loses."
        return finding._replace(possibility=f"{text}. {hint}", evidence=(*faults, commit, *filter(None, [end])))

    def uncommitted(self, partition: Partition, offsets: range) -> Finding | None:
        """Explain why a group has skipped these records, or has not committed them."""
        records = list(filter(None, (self._history.at.get((partition, offset)) for offset in offsets)))
        if not records:
            return None
        record = records[0]
        if record.deliveries:
            # A record that the service has acted on is uncommitted only because it shares its batch with the culprit.
            record = next((other for other in records if other.deliveries and not other.actions), record)
            return Finding(UNCOMMITTED, record, "", "was received", *self._why_stuck(record))
        cause = UNKNOWN
        has_defect = any(event.kind == observed.DEFECT and partition in event.offsets for event in self._events)
        for position, event in enumerate(self._events):
            start = event.offsets[partition].start if partition in event.offsets else 0
            if event.kind == observed.RESET and start > offsets.start and not has_defect:
                cause = _began_at_end(event), (position,)
                break
            if event.kind == COMMIT and start > offsets.start:
                cause = "", (position,)
                break
        else:
            cause = self._lost_join()
        return Finding(UNCOMMITTED, record, "", "was never received", *cause)

    def _why_stuck(self, record: Followed) -> Cause:
        history = self._history
        crashes = dict.fromkeys(
            crash for at in record.deliveries for crash in history.of_life(self._events[at].who, (CRASH,), at)
        )
        for delivery, following in pairwise([*record.deliveries, len(self._events)]):
            if len(record.deliveries) > 1 and (cause := self._too_slow(record, delivery, following)) != UNKNOWN:
                return cause
        if len(crashes) >= max(CRASHES_FOR_POISON, len({self._events[at].who for at in record.deliveries}) - 1):
            text = f"{len(crashes)} lives in a row received it, and crashed before they had committed it."
            advice = "Handle that error, or send the record that causes it to a topic of dead letters."
            return f"{text} {advice} That is this record, or a later one of the same batch.", ()
        if (cause := self._never_rejoined(max(record.deliveries))) != UNKNOWN:
            return cause
        return self._lost_join()

    def _never_rejoined(self, delivery: int) -> Cause:
        """Explain a stall in which the process that got this delivery keeps committing as a former member."""
        history, life = self._history, self._events[delivery].who
        joined = max(history.of_life(life, (observed.JOIN_SENT, observed.ASSIGNED), delivery), default=delivery)
        refusals = history.of_life(life, (REFUSED,), joined)
        futile = [position for position in refusals if self._events[position].tag == observed.NOT_A_MEMBER]
        if len(futile) < FUTILE_COMMITS or self._end_of(life, delivery) is not None:
            return UNKNOWN
        text = (
            f"{life} had lost its membership of the group, and sent {len(futile)} commits without joining again. No "
            "such commit can succeed. Do not repeat it: poll again, so that the consumer rejoins, or exit."
        )
        return text, (futile[0],)

    def _lost_join(self) -> Cause:
        """Explain a stall in which all running members still wait for JoinGroup at a node that has lost power since."""
        last_steps: dict[str, int] = {}
        for position, event in enumerate(self._events):
            if event.kind in (observed.JOIN_SENT, observed.JOIN_ENDED, observed.ASSIGNED, observed.LEFT):
                last_steps[event.who] = position
            elif event.kind == CRASH or (event.kind == FAULT and event.detail in DEADLY):
                last_steps.pop(event.who, None)
        last_power_cuts = {event.who: at for at, event in enumerate(self._events) if event.detail == "node-power"}
        evidence: list[int] = []
        for position in last_steps.values():
            join = self._events[position]
            if join.kind != observed.JOIN_SENT or last_power_cuts.get(join.tag, -1) < position:
                return UNKNOWN
            evidence += [position, last_power_cuts[join.tag]]
        return (LOST_JOIN, tuple(evidence)) if evidence else UNKNOWN

    # Counting ----------------------------------------------------------------------------------------------------

    def _miscounted(self, target: str, attempts: dict[Followed, list[Action]]) -> Iterator[Finding]:
        lost: list[tuple[Finding, int]] = []
        counts = {record: _effects(actions) for record, actions in attempts.items()}
        usual = min(filter(None, counts.values()), default=1)
        for record, count in counts.items():
            expected = usual * (1 if record.topic == target else max(1, len(record.copies)))
            if count > expected:
                text, evidence = self._why_doubled(record, attempts[record])
                finding = Finding(DOUBLED, record, target, f"reached {target} {count} times", text, evidence)
                if text and attempts[record][-1].may_be_idempotent:
                    finding = finding._replace(cause="", possibility=f"If this change is not idempotent: {text}")
                yield finding
            elif count == 0 and record.topic == target:
                if self._history.was_read_after(target, record.sends[-1].position):
                    yield Finding(LOST, record, target, f"never reached {target}", *self._why_unwritten(record.sends))
            elif count == 0 and record.copies and (passed := self._passing_commit(record, target)) is not None:
                cause = self._why_lost(record, target, *passed)
                lost.append((Finding(LOST, record, target, f"never reached {target}", *cause), passed[1]))
        # A service that filters records would also leave some out where nothing has interrupted it.
        only_at_ends = all(self._ended_before_catching_up(found.record, target, commit) for found, commit in lost)
        for finding, _ in lost:
            is_direct = self._history.links[target].is_direct
            yield finding._replace(possibility=COMMITTED_EARLY) if only_at_ends and is_direct else finding

    def _passing_commit(self, record: Followed, target: str) -> tuple[int, int] | None:
        """Return the event indexes of the record's last delivery to a group that writes to `target` (a topic, table,
        route or ledger), and of the offset commit past the record. Returns None if there is no such commit, or if
        `target` is a topic that the scenario has not read since."""
        history = self._history
        for delivery in reversed(record.deliveries):
            if self._events[delivery].detail in self._groups.get(target, (self._events[delivery].detail,)):
                commit = history.commit_past(record, delivery, (COMMIT_SENT, COMMIT))
                if commit is None:
                    continue
                is_topic = history.actions[target][0].written is not None
                return None if is_topic and not history.was_read_after(target, commit) else (delivery, commit)
        return None

    @cached_property
    def _groups(self) -> dict[str, set[str]]:
        """The consumer groups whose members write to each topic, table, route or ledger. It covers only those whose
        writers have consumed the records themselves, unlike the relay of an outbox."""
        group_of = {event.who: event.detail for event in self._events if event.kind == observed.DELIVERY}
        return {
            target: {group_of.get(action.who, "") for action in self._history.actions[target]}
            for target, link in self._history.links.items()
            if link.is_direct
        }

    # Lost records ------------------------------------------------------------------------------------------------

    def _why_lost(self, record: Followed, target: str, delivery: int, commit: int) -> Cause:
        history, life = self._history, self._events[commit].who
        attempts = record.actions.get(target, [])
        if (cause := self._left_out_by_library(target, delivery, commit)) != UNKNOWN:
            return cause
        if attempts and self._events[attempts[-1].position].tag == observed.WITHOUT_ACKS:
            return f"{life} committed past it, although its write never arrived. {NO_ACKS}", (commit,)
        if (cause := self._given_up(record, target, delivery, commit)) != UNKNOWN:
            return cause
        if not history.links[target].is_direct:
            return self._why_not_relayed(record, attempts)
        own = [action for action in attempts if action.who == life and action.position > delivery]
        end = self._end_of(life, commit)
        if own and own[-1].position < commit and (cause := self._committed_after_failure(own[-1], commit)) != UNKNOWN:
            return cause
        if not own and (cause := self._half_done(record, target, delivery)) != UNKNOWN:
            return cause
        commits_first = any(program_of_life(name) == program_of_life(life) for name in self._early_committers[target])
        was_cut_short = commits_first and self._ended_before_catching_up(record, target, commit)
        if was_cut_short or (own and own[-1].position > commit):
            text = f"{life} committed past it before it reached {target}"
            text += ", and then that attempt failed." if end is None else f", and then {self._ending(end)}."
            if history.actions[target][0].written is None:
                advice = "It is lost: commit after processing."
            elif not own and self._shortest_delay_ms(target) >= HELD_MS:
                advice = "The service holds each record for a while, as in a timer. Commit only after it was written."
            else:
                advice = (
                    "Flush the producer and check the result of every send before you commit, or use a transaction."
                )
            return f"{text} {advice}", (commit,) if end is None else (commit, end)
        return "", (commit,) if end is None else (commit, end)

    def _shortest_delay_ms(self, target: str) -> int:
        """Return the shortest time between the delivery of a record and its write to `target`."""
        history = self._history
        delays_ms = [
            self._events[action.position].ms - self._events[delivery].ms
            for record in history.topics[history.links[target].topic].values()
            for action in record.actions.get(target, ())[:1]
            if (delivery := history.last_delivery(record, action.who, action.position)) is not None
        ]
        return min(delays_ms, default=0)

    def _left_out_by_library(self, target: str, delivery: int, commit: int) -> Cause:
        """Return the cause of a loss if kafkajs has skipped a partition of `target` just before the commit."""
        life = self._events[commit].who
        for position in self._history.of_life(life, (observed.DEFECT,), delivery, commit):
            event = self._events[position]
            if event.tag == libraries.SKIPPED_BROKER and any(topic == target for topic, _ in event.offsets):
                text = (
                    "kafkajs reported a send as successful, although its retry had left out a partition that had moved."
                )
                return f"{text} {libraries.advice(event.tag)}", (position, commit)
        return UNKNOWN

    def _given_up(self, record: Followed, target: str, delivery: int, commit: int) -> Cause:
        """Return the cause of a loss if a process went past the record while its calls were refused, and lived on."""
        life = self._events[commit].who
        attempts = record.actions.get(target, [])
        if self._end_of(life, commit) is not None or any(attempt.took_effect for attempt in attempts):
            return UNKNOWN
        for position in self._history.of_life(life, (FAULT,), 0, commit):
            fault = self._events[position]
            if fault.detail in observed.REFUSALS and fault.ms + fault.seconds * 1000 >= self._events[delivery].ms:
                text = f"{life} committed past it, although its calls were refused, so that it never reached {target}."
                advice = "Check the result of every call. After an error, retry, write a dead letter, or exit."
                if fault.detail == observed.CALL_REFUSED_ONCE:
                    advice += " A retry must send all the data again."
                deliveries = sum(self._events[own].who == life for own in record.deliveries if position < own < commit)
                if deliveries > 1:
                    advice = f"It had read the record again and again. {LIMITED_RETRIES}"
                return f"{text} {advice}", (position, commit)
        return UNKNOWN

    def _ended_before_catching_up(self, record: Followed, target: str, commit: int) -> bool:
        """Return whether the service process that committed past the record (in the event `commit`) has ended, without
        having written this or any later record of the partition to `target`."""
        life = self._events[commit].who
        partition, offset = record.copies[0]
        return self._end_of(life, commit) is not None and self._furthest.get((target, life, partition), -1) < offset

    @cached_property
    def _furthest(self) -> dict[tuple[str, str, Partition], int]:
        """The highest offset of an input record for which a write took effect, by the written topic, table, route or
        ledger, the service process, and the input partition."""
        furthest: dict[tuple[str, str, Partition], int] = {}
        for (partition, offset), record in self._history.at.items():
            for target, actions in record.actions.items():
                for key in ((target, action.who, partition) for action in actions if action.took_effect):
                    furthest[key] = max(offset, furthest.get(key, -1))
        return furthest

    @cached_property
    def _early_committers(self) -> dict[str, set[str]]:
        """For each topic, table, route or ledger: the service processes that were seen to commit past a record first,
        and to write it there only afterwards."""
        history = self._history
        lives: dict[str, set[str]] = {target: set() for target in history.links}
        for target, link in history.links.items():
            for record in history.topics[link.topic].values():
                for action in record.actions.get(target, ())[:1]:
                    delivery = history.last_delivery(record, action.who, action.position)
                    commit = None if delivery is None else history.commit_past(record, delivery, (COMMIT_SENT,))
                    if commit is not None and commit < action.position:
                        lives[target].add(action.who)
        return lives

    def _committed_after_failure(self, attempt: Action, commit: int) -> Cause:
        text = f"{attempt.who} committed past it, although"
        if attempt.written is None:
            return f"{text} its change had failed. Commit an offset only after the work has succeeded.", (commit,)
        if attempt.header is not None and attempt.header.is_transactional:
            if self._events[commit].kind == COMMIT_SENT:
                return f"{text} its transaction did not commit. Send the offsets to the transaction.", (commit,)
            return UNKNOWN
        if attempt.location is not None:
            return self._why_unwritten([attempt])
        if attempt.response is not None and attempt.response < commit:
            return f"{text} its write was refused. {CHECK_SENDS}", (commit,)
        return f"{text} its write was not acknowledged. Flush the producer before you commit. {CHECK_SENDS}", (commit,)

    def _half_done(self, record: Followed, target: str, delivery: int) -> Cause:
        """Return the cause of a record's loss if one process wrote it elsewhere and died before writing it to `target`,
        and the process that received it again did nothing. Otherwise return `UNKNOWN`."""
        earlier = [action for actions in record.actions.values() for action in actions if action.took_effect]
        if any(action.position > delivery for action in earlier) or target not in self._unfiltered:
            return UNKNOWN
        for action in earlier:
            end = self._end_of(action.who, action.position)
            if end is not None and end < delivery and self._history.links[action.target].is_direct:
                text = (
                    f"{action.who} took it to {action.target}, and {self._ending(end)} before it reached {target}. "
                    f"{self._events[delivery].who} received it again, and did neither. Make both changes in one "
                    "transaction, for example with an outbox."
                )
                return text, (end,)
        return UNKNOWN

    @cached_property
    def _unfiltered(self) -> set[str]:
        """The topics, tables, routes and ledgers for which the services filter out no input record: each record that
        was delivered to only one process has reached them."""
        targets = set()
        for target, link in self._history.links.items():
            records = self._history.topics[link.topic].values()
            once = [record for record in records if len({self._events[at].who for at in record.deliveries}) == 1]
            if once and all(target in record.actions for record in once):
                targets.add(target)
        return targets

    def _why_not_relayed(self, record: Followed, attempts: list[Action]) -> Cause:
        history = self._history
        relayed = {target for target, link in history.links.items() if not link.is_direct}
        for target in sorted(relayed & record.actions.keys()):
            for mark in record.actions[target]:
                end = self._end_of(mark.who, mark.position)
                if mark.written is None and mark.took_effect and end is not None and self._marks_first(target):
                    text = (
                        f"{mark.who} finished {target} for it before Kafka had acknowledged it, and then "
                        f"{self._ending(end)}. Remove or mark a row of an outbox only after the acknowledgement."
                    )
                    return text, (end,)
        return self._why_unwritten(attempts) if attempts and attempts[-1].written is not None else UNKNOWN

    def _marks_first(self, target: str) -> bool:
        """Return whether a service process was seen to change `target`, such as an outbox table, for a record before
        Kafka had acknowledged its write of that record."""
        for record in self._history.topics[self._history.links[target].topic].values():
            for mark in record.actions.get(target, ())[:1]:
                actions = (action for actions in record.actions.values() for action in actions)
                if any(action.who == mark.who and (action.response or 0) > mark.position for action in actions):
                    return True
        return False

    def _why_unwritten(self, sends: list[Action]) -> Cause:
        last = sends[-1]
        if last.header is None or last.header.is_transactional:
            return UNKNOWN
        if self._events[last.position].tag == observed.WITHOUT_ACKS:
            return NO_ACKS, ()
        if last.location is not None:
            if self._events[last.position].tag == observed.WITHOUT_ALL_ACKS:
                return "Only the leader had acknowledged it, and the log does not have it. Set acks to all.", ()
            return UNKNOWN
        later = next(self._history.of_life(last.who, (observed.ACK,), last.response or last.position), None)
        if later is None:
            return UNKNOWN
        outcome = "got no response" if last.response is None else "was refused"
        return f"Its write {outcome}, and {last.who} went on without sending it again. {CHECK_SENDS}", (later,)

    # Doubled records ---------------------------------------------------------------------------------------------

    def _why_doubled(self, record: Followed, attempts: list[Action]) -> Cause:
        distinct = _distinct_attempts(attempts)
        if len(distinct) < 2:
            return UNKNOWN
        first, second = distinct[-2:]
        first_delivery = self._history.last_delivery(record, first.who, first.position)
        second_delivery = self._history.last_delivery(record, second.who, second.position)
        if first_delivery is None or second_delivery is None or first_delivery == second_delivery:
            return self._repeated_by_sender(first, second)
        if self._events[first_delivery].detail != self._events[second_delivery].detail:
            return UNKNOWN  # Two groups have each acted once.
        if second_delivery < first_delivery:
            cause = self._too_slow(record, second_delivery, second.position)
            return self._zombie(second, second_delivery, first_delivery) if cause == UNKNOWN else cause
        if record.deliveries[first_delivery][0] != record.deliveries[second_delivery][0]:
            return UNKNOWN
        if (cause := self._too_slow(record, first_delivery, second_delivery)) != UNKNOWN:
            return cause
        again = f"{second.who} received it again: {first.who}"
        for position in self._history.of_life(first.who, (observed.TRANSACTION, COMMIT), first.position):
            is_transactional = first.header is not None and first.header.is_transactional
            if is_transactional and self._events[position].tag == observed.WITHOUT_OFFSETS:
                text = f"{again} had committed a transaction without its offsets. Send the offsets to the transaction."
                return text, (position,)
            break
        commit = self._history.commit_past(record, first_delivery, (COMMIT,))
        if commit is not None and commit < second_delivery:
            return "", (commit,)
        reason, evidence = self._why_not_committed(first.who, first_delivery, second_delivery)
        return f"{again} {reason}. Kafka delivers at least once. {self._deduplication(first, second)}", evidence

    def _why_not_committed(self, life: str, delivery: int, before: int) -> Cause:
        for position in self._history.of_life(life, (FAULT, CRASH, REFUSED), delivery, before):
            event = self._events[position]
            if event.kind == REFUSED:
                return "had lost the partition before it could commit", (position,)
            if event.kind == CRASH or event.detail in INTERRUPTING:
                return f"{self._ending(position)} before it had committed", (position,)
        return "had not committed it yet", ()

    def _deduplication(self, first: Action, second: Action) -> str:
        if first.written is not None:
            if first.header is not None and first.header.is_transactional:
                return "Send the consumer's group metadata with the offsets, so that a former owner is fenced."
            return "Write the output and the offsets in one transaction, or let its readers drop duplicates."
        if self._events[first.position].kind != observed.HTTP_CALL:
            return IDEMPOTENT
        if first.idempotency_key and second.idempotency_key:
            return "The two calls have different idempotency keys: derive the key from the record."
        return "Send an idempotency key that is derived from the record."

    def _repeated_by_sender(self, first: Action, second: Action) -> Cause:
        if first.who != second.who:
            end = self._end_of(first.who, first.position)
            if end is None or end > second.position:
                return "", ()
            text = f"{first.who} {self._ending(end)} after its attempt, and {second.who} repeated that attempt."
            if first.written is None:
                return f"{text} {self._deduplication(first, second)}", (end,)
            advice = (
                "An outbox, like any sender that restarts, publishes at least once: let the readers drop duplicates"
            )
            return f"{text} {advice} by an id.", (end,)
        if first.header is not None and first.location is None:
            text = f"{first.who} sent it again, because its first write was not acknowledged."
            if first.header.producer_id < 0:
                return f"{text} The producer is not idempotent: enable idempotence, and leave retries to it.", ()
            return f"{text} A new send is a new record even with idempotence: leave retries to the producer.", ()
        # A lost response is recorded directly after the call or the commit that it belongs to.
        position = first.position + 1
        if position < second.position and self._events[position].detail in observed.LOST_REPLIES:
            text = f"The first attempt took effect, but its response was lost, and {first.who} tried again."
            return f"{text} {self._deduplication(first, second)}", (position,)
        return UNKNOWN

    def _zombie(self, stale: Action, own_delivery: int, other_delivery: int) -> Cause:
        successor = self._events[other_delivery]
        if successor.detail != self._events[own_delivery].detail:
            return UNKNOWN
        faults = tuple(self._history.of_life(stale.who, (FAULT, observed.LEFT), own_delivery, stale.position))
        text = (
            f"{stale.who} acted on it as a zombie: its partition had passed to {successor.who} meanwhile. A group does "
            f"not fence writes elsewhere. Let {stale.target} refuse an offset that is not newer than the one it has."
        )
        return text, (*faults[:2], other_delivery)

    def _stale_writes(self, target: str) -> Iterator[Finding]:
        link = self._history.links.get(target)
        for record in self._history.topics[link.topic].values() if link else ():
            for first, second in pairwise(record.actions.get(target, ())):
                other = self._history.last_delivery(record, first.who, first.position)
                own = self._history.last_delivery(record, second.who, second.position)
                if own is not None and other is not None and own < other:
                    yield Finding(DOUBLED, record, target, f"reached {target} late", *self._zombie(second, own, other))

    def _too_slow(self, record: Followed, delivery: int, before: int) -> Cause:
        """Return the cause of a failure if the consumer left its group while it still worked on the record, without any
        fault: it exceeded `max.poll.interval.ms`. Otherwise return `UNKNOWN`."""
        history, life = self._history, self._events[delivery].who
        left = next(history.of_life(life, (observed.LEFT, FAULT), delivery, before), None)
        if left is None or self._events[left].kind == FAULT:
            return UNKNOWN
        commit = history.commit_past(record, delivery, (COMMIT_SENT, COMMIT))
        work = next(
            history.of_life(life, (observed.STORED, observed.DATABASE_COMMIT, observed.HTTP_CALL, observed.MAIL), left),
            None,
        )
        rejoined = next(history.of_life(life, (observed.ASSIGNED,), left), None)
        refusal = next(history.of_life(life, (REFUSED, observed.SEND), left), None)
        went_on = [position for position in (work, refusal) if position is not None]
        went_on = [position for position in went_on if rejoined is None or position < rejoined]
        idle_s = (self._events[left].ms - self._events[delivery].ms) / 1000
        if (commit is not None and commit < left) or not went_on or idle_s < 1 or self._was_stopped(life, left):
            return UNKNOWN
        text = (
            f"{life} left the group {idle_s:.1f} s after it had received it, while it was still working. A client does "
            "that when it is not polled within max.poll.interval.ms. Raise that setting, or poll fewer records."
        )
        return text, (left, min(went_on))

    def _was_stopped(self, life: str, before: int) -> bool:
        faults = self._history.of_life(life, (FAULT,), -1, before)
        return any(self._events[position].detail == "stop" for position in faults)

    def _ending(self, position: int) -> str:
        """Return a short phrase for what the fault or crash in the event at `position` did to a service process, such
        as "crashed"."""
        return "crashed" if self._events[position].kind == CRASH else self._events[position].text

    def _end_of(self, life: str, after: int) -> int | None:
        """Return the index of the crash, kill or stop that ended the service process `life`, or None if there is none
        after the event index `after`."""
        for position in self._history.of_life(life, (FAULT, CRASH), after):
            if self._events[position].kind == CRASH or self._events[position].detail in DEADLY:
                return position
        return None

    # Order and isolation -----------------------------------------------------------------------------------------

    def _reordered(self, target: str, attempts: dict[Followed, list[Action]]) -> Iterator[Finding]:
        """Compare the order in each partition of the target with the order of the input, or of the first sends."""
        lanes: dict[tuple[object, ...], list[tuple[Location, Followed]]] = {}
        for record, sends in attempts.items():
            copies = sorted(copy for send in sends if send.written is not None for copy in send.written.copies)
            if copies and (record.topic == target or record.copies):
                origin = service_of(sends[0].who) if record.topic == target else record.copies[0][0]
                lanes.setdefault((origin, copies[0][0]), []).append((copies[0], record))
        for lane in lanes.values():
            in_log = [record for _, record in sorted(lane, key=lambda entry: entry[0])]
            ranks = _ranks(in_log, target)
            latest = in_log[0]
            for record in in_log[1:]:
                if ranks[record] >= ranks[latest]:
                    latest = record
                else:
                    cause = _why_reordered(attempts[record], attempts[latest])
                    yield Finding(REORDERED, record, target, f"is behind {latest} in {target}", cause, other=latest)

    def _aborted_reads(self) -> Iterator[Finding]:
        for known in self._history.topics.values():
            for record in known.values():
                for delivery, locations in record.deliveries.items():
                    if any(location in record.aborted_copies for location in locations):
                        text = f"{self._events[delivery].who} fetches with read_uncommitted."
                        cause = f"{text} Set isolation.level to read_committed."
                        yield Finding(ABORTED, record, "", "was received, but its transaction did not commit", cause)
                        break


def _began_at_end(reset: observed.Event) -> str:
    if not reset.detail:
        return f"{reset.who} has no group, and began at the end of the partition. Set group.id."
    text = f"{reset.who} began at the end of the partition, because its group had no offset there yet."
    return f"{text} Set auto.offset.reset to earliest."


def _effects(attempts: list[Action]) -> int:
    """Count the records that these attempts left in a topic, or the changes that they made."""
    if attempts and attempts[0].written is not None:
        return len({copy for send in attempts if send.written is not None for copy in send.written.copies})
    return len(_distinct_attempts(attempts))


def _distinct_attempts(attempts: list[Action]) -> list[Action]:
    """Leave out the attempts that failed, and the retries that the receiver recognises as such."""
    distinct: dict[object, Action] = {}
    for action in attempts:
        header = action.header
        if action.took_effect is False or (header is not None and header.is_transactional and not action.took_effect):
            continue
        if header is not None and header.producer_id >= 0:
            distinct[header.producer_id, header.producer_epoch, header.base_sequence] = action
        else:
            distinct.setdefault(action.idempotency_key or action, action)
    return list(distinct.values())


def _ranks(in_log: list[Followed], target: str) -> dict[Followed, int]:
    """Return a sort key for each record that gives the expected order in the topic `target`. The key is the input
    offset for records copied from another topic. Otherwise it is the number in the record, if these numbers mostly
    ascend, or else the time of its first send."""
    if in_log[0].topic != target:
        return {record: record.copies[0][1] for record in in_log}
    words = [next(iter(record.identities), "") for record in in_log]
    if all(word.isascii() and word.isdigit() for word in words):
        numbers = list(map(int, words))
        if sum(before < after for before, after in pairwise(numbers)) >= ASCENDING_SHARE * (len(numbers) - 1):
            return dict(zip(in_log, numbers, strict=True))
    return {record: record.sends[0].position for record in in_log}


def _why_reordered(late: list[Action], early: list[Action]) -> str:
    first, last = late[0], late[-1]
    if first.who == early[0].who and first.position > early[0].position:
        return (
            f"{first.who} first sent it after the later record, and Kafka kept that order. So the order was lost "
            "inside the service: look for retries of its own, or for sends from concurrent tasks."
        )
    if first.header is None or first.location is not None or first.who != last.who:
        return ""
    if not any(first.position < send.position < last.position and send.who == first.who for send in early):
        return ""
    text = f"Its first write was not acknowledged, and {first.who} sent a later record before it tried again."
    if first.header.producer_id < 0:
        return f"{text} Enable idempotence, and leave retries to the producer."
    return f"{text} Leave retries to the producer, or send nothing else until a retry has succeeded."
