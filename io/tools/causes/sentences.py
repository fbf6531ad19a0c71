"""This module has the sentences about what ordinary requests show. `note_sentences` has those about the nodes' notes.

Invariant: a fact states only what was observed, and no advice loses records without saying so.
"""

from collections.abc import Collection, Mapping, Sequence

from odradek.io.base.advice import escaped
from odradek.io.base.text import plural, sized
from odradek.io.client import TopicPartition
from odradek.io.client.admin.group_history import ADVICE
from odradek.io.client.admin.throttles import FOLLOWER_THROTTLED_REPLICAS, LEADER_THROTTLED_REPLICAS
from odradek.io.client.admin.txns import Transaction
from odradek.io.tools.causes.wording import ago, argument, duration, first_few
from odradek.io.tools.groups.rebalances import RECENT_MS, Rebalances, Turnover
from odradek.io.tools.lag.observation import Cause, Observation

KEY_CHARS_MAX = 60

LOSS_ADVICE = "they do not come back; to lose no more, raise the topic's retention, or make the consumers faster"
FUTURE_ADVICE = (
    "retention.bytes and a deletion by offset still apply, and message.timestamp.after.max.ms refuses further such "
    "records"
)
SHORT_LIVED_ADVICE = "keep one producer for the life of the process: each new one costs connections and broker memory"
SECONDS_ADVICE = (
    "a timestamp must be in milliseconds: correct the producer, or give the topic message.timestamp.type=LogAppendTime"
)


def _public(cause: Cause, fact: str, advice: str, partitions: Collection[TopicPartition] = ()) -> Observation:
    """Make an observation whose fact has no text of a client."""
    return Observation(cause, fact, advice, fact, partitions=tuple(partitions))


# Transactions ---------------------------------------------------------------------------------------------------------


def _transaction(transaction: Transaction, now_ms: int) -> str:
    began = "" if transaction.started_ms is None else f"began {ago(now_ms - transaction.started_ms)}, and "
    timeout = duration(transaction.timeout_ms)
    return f"the transactional id {escaped(transaction.transactional_id)}, which {began}times out after {timeout}"


def _ending(transactions: Sequence[Transaction]) -> str:
    """The advice on how open transactions end."""
    if len(transactions) != 1:
        return "wait until the transaction commits or times out; `odradek txn list` shows the open ones"
    name = argument(transactions[0].transactional_id, "ID")
    return (
        f"wait until the transaction commits or times out. If its producer is gone, `odradek txn abort {name}` ends "
        "it now, and its records are never committed"
    )


def _pending(pending: Sequence[TopicPartition], transactions: Sequence[Transaction], now_ms: int) -> str:
    holders = " and of ".join(_transaction(transaction, now_ms) for transaction in transactions[:2])
    return f"the group's offsets of {first_few(pending)} are pending in an open transaction" + (
        f" of {holders}" if holders else ""
    )


def pending_offsets(
    pending: Sequence[TopicPartition], transactions: Sequence[Transaction], stuck: Sequence[TopicPartition], now_ms: int
) -> Observation:
    consequence = "a new member cannot begin to read, because "
    return Observation(
        Cause.PENDING_OFFSETS,
        consequence + _pending(pending, transactions, now_ms),
        f"skip no record: {_ending(transactions)}",
        f"{consequence}offsets of the group are pending in an open transaction",
        partitions=tuple(stuck),
        public_advice=f"skip no record: {_ending(())}",
    )


def reset_of_pending_offsets(
    pending: Sequence[TopicPartition], transactions: Sequence[Transaction], now_ms: int
) -> str:
    return (
        f"{_pending(pending, transactions, now_ms)}. That stops a new member, whatever the next record is, and a "
        f"reset that goes forward skips records that may never have been processed. Instead, {_ending(transactions)}."
    )


def records_behind_transaction(
    partitions: Sequence[TopicPartition], offset: int, transaction: Transaction | None, now_ms: int
) -> Observation:
    """`offset` is where the transaction begins in the first of the `partitions`. Without a `transaction`, this user
    may not learn which one it is."""
    public = (
        f"consumers with read_committed wait for the open transaction at offset {offset} of {first_few(partitions)}"
    )
    if transaction is None:
        topic, index = partitions[0]
        advice = f"`odradek txn describe-producers --topic={topic} --partition {index}` names its producer"
        return _public(Cause.OPEN_TRANSACTION, public, advice, partitions)
    fact = f"{public}: it has {_transaction(transaction, now_ms)}"
    return Observation(
        Cause.OPEN_TRANSACTION,
        fact,
        _ending([transaction]),
        public,
        partitions=tuple(partitions),
        public_advice=_ending(()),
    )


def long_transaction(partitions: Sequence[TopicPartition], transaction: Transaction, now_ms: int) -> Observation:
    public = f"a transaction is open in {first_few(partitions)}, and consumers with read_committed wait at its records"
    fact = f"{public}: it has {_transaction(transaction, now_ms)}"
    return Observation(
        Cause.OPEN_TRANSACTION,
        fact,
        _ending([transaction]),
        public,
        partitions=tuple(partitions),
        public_advice=_ending(()),
    )


# Groups ---------------------------------------------------------------------------------------------------------------


def rebalancing(group: str, summary: Rebalances) -> Observation:
    advice = f"`odradek group explain {argument(group, 'GROUP')}` shows why, and because of which member"
    return Observation(Cause.REBALANCING, summary.warning, advice, summary.warning, warns=True)


def shared_instance_id(instance: str, count: int, clients: Collection[str], *, was_running: bool) -> Observation:
    """`clients` have joined with the instance id. `was_running` says that a replaced member sent a later request."""
    replaced = f"was replaced {plural(count, 'time')} in the last {duration(RECENT_MS)}"
    by = f" by {' and '.join(clients)}" if clients else ""
    running = ", and a replaced process was still running" if was_running else ""
    fact = f"the static member {escaped(instance)} {replaced}{by}{running}"
    advice = "give each process its own group.instance.id"
    advice += "" if was_running else ", or find out why this one keeps restarting"
    return Observation(Cause.SHARED_INSTANCE_ID, fact, advice, f"a static member {replaced}{running}", warns=True)


def members_leave(turnover: Turnover, poll_interval_ms: int | None) -> Observation:
    """`poll_interval_ms` is given if the successors of members have left too, after their `max.poll.interval.ms`."""
    events = ", ".join(f"{count} x {event}" for event, count in turnover.removals.items())
    public = f"members keep leaving and joining again ({events} in the last {duration(RECENT_MS)})"
    hints = [f"{event} means that {ADVICE[event]}" for event in turnover.removals if event in ADVICE]
    if poll_interval_ms is not None:
        public += f", and had stayed for at least their max.poll.interval.ms of {duration(poll_interval_ms)}"
        hints.append("a consumer leaves if it does not poll within that time, so process fewer records for each poll")
    reason = f'; the last reason given was "{escaped(turnover.reason)}"' if turnover.reason else ""
    advice = "; ".join(["read the consumers' logs", *hints[:1]])
    return Observation(Cause.MEMBERS_LEAVE, public + reason, advice, public)


def partition_kept(client: str, kept: Sequence[TopicPartition], stuck: Sequence[TopicPartition]) -> Observation:
    """The member `client` should have given up the partitions `kept`, and makes no progress in those of `stuck`."""
    rest = f"has not given up {first_few(kept)}, which the group has assigned to another member"
    advice = "look at that consumer's callback for revoked partitions; it is removed after its max.poll.interval.ms"
    return Observation(Cause.PARTITION_KEPT, f"{client} {rest}", advice, f"a member {rest}", partitions=tuple(stuck))


def stuck_offset(offsets: Mapping[TopicPartition, int], watched_ms: int, *, members_return: bool) -> Observation:
    """`watched_ms` is how long the first of the partitions has been seen at its offset."""
    (partition, offset), *others = offsets.items()
    meanwhile = "members keep leaving and joining" if members_return else "its member reads other partitions"
    fact = f"{partition} has stayed at offset {offset} for at least {duration(watched_ms)}, while {meanwhile}"
    fact += f" (as has {first_few([other for other, _ in others])})" if others else ""
    topic = argument(partition.topic, "TOPIC")
    advice = (
        "look in the consumer's log for the record on which it stops, which may be a later one than this: "
        f"`odradek consume {topic} -p {partition.partition} -o {offset} -n 1`"
    )
    return _public(Cause.STUCK_OFFSET, fact, advice, offsets)


def no_commits(partitions: Sequence[TopicPartition]) -> Observation:
    fact = "the group has no committed offset at all, so only its fetches can show progress"
    advice = (
        "after a restart it begins again by auto.offset.reset: unless it keeps its offsets elsewhere, check "
        "enable.auto.commit and its calls of commit"
    )
    return _public(Cause.NO_COMMITS, fact, advice, partitions)


def hot_key(partition: TopicPartition, key: bytes, count: int, sampled: int) -> Observation:
    text = key.decode(errors="backslashreplace")
    quoted = escaped(text[:KEY_CHARS_MAX]) + ("…" if len(text) > KEY_CHARS_MAX else "")
    share = f"{count} of the next {sampled} records in {partition} have"
    advice = "one member reads all records of a key, so more members do not help: spread the key, or speed up its work"
    return Observation(
        Cause.HOT_KEY, f'{share} the key "{quoted}"', advice, f"{share} the same key", partitions=(partition,)
    )


def past_loss(lost: Mapping[TopicPartition, int], age_ms: int, reader: str) -> Observation:
    """`reader` names the client that has missed the records, if that is known."""
    total = sum(lost.values())
    records = f"{plural(total, 'record')} of {first_few(lost)} {'was' if total == 1 else 'were'} deleted before"
    public = f"{records} the group had read them, last {ago(age_ms)}"
    fact = f"{records} {reader} had read them, last {ago(age_ms)}" if reader else public
    return Observation(Cause.RECORDS_LOST, fact, LOSS_ADVICE, public, warns=True, partitions=tuple(lost), lost=total)


def skipped_records(
    group: str, skipped: Mapping[TopicPartition, range], starts: Mapping[TopicPartition, int], age_ms: int
) -> Observation:
    """`starts` has the log start offsets of now."""
    total = sum(map(len, skipped.values()))
    fact = (
        f"after its offset was deleted, the group skipped {plural(total, 'record')} of {first_few(skipped)} that still "
        f"existed, {ago(age_ms)}, as auto.offset.reset=latest does"
    )
    left = {
        at: max(offsets.start, starts.get(at, 0)) for at, offsets in skipped.items() if starts.get(at, 0) < offsets.stop
    }
    advice = "they have been deleted since; with auto.offset.reset=earliest, a consumer skips none"
    if left:
        first, offset = next(iter(left.items()))
        topic = argument(f"{first.topic}:{first.partition}", "TOPIC:N")
        advice = (
            f"to get them, stop the group and reset {first_few([f'{at} to {to}' for at, to in left.items()])}, as "
            f"`odradek group reset-offsets {argument(group, 'GROUP')} --topic {topic} "
            f"--to {offset}` shows for one; the group then also gets the later records again"
        )
    return _public(Cause.RECORDS_SKIPPED, fact, advice, skipped)._replace(warns=True, skipped=total)


# Topics ---------------------------------------------------------------------------------------------------------------


def future_timestamp(records: Mapping[TopicPartition, tuple[int, int]], now_ms: int) -> Observation:
    """`records` has the offset and the timestamp of the first such record in each partition."""
    (partition, (offset, timestamp)), *others = records.items()
    fact = (
        f"the record at offset {offset} of {partition} has a timestamp {duration(timestamp - now_ms)} in the future, "
        "so a deletion by age stops there, and keeps all later records"
    )
    fact += f" (likewise in {first_few([other for other, _ in others])})" if others else ""
    return _public(Cause.FUTURE_TIMESTAMP, fact, FUTURE_ADVICE, records)


def timestamps_in_seconds(partitions: Sequence[TopicPartition]) -> Observation:
    fact = (
        f"all timestamps in {first_few(partitions)} are before 1974, so retention deletes the records at its next check"
    )
    return _public(Cause.OLD_TIMESTAMPS, fact, SECONDS_ADVICE, partitions)


def short_lived_producers(count: int, within_ms: int) -> Observation:
    fact = f"{count:,} producers have each written a single record in the last {duration(within_ms)}"
    return _public(Cause.SHORT_LIVED_PRODUCERS, fact, SHORT_LIVED_ADVICE)


def many_connections(client: str, connections: int, within_ms: int) -> Observation:
    rest = f"has written through at least {connections:,} connections in the last {duration(within_ms)}"
    return Observation(Cause.SHORT_LIVED_PRODUCERS, f"{client} {rest}", SHORT_LIVED_ADVICE, f"a client {rest}")


def unique_keys(partition: TopicPartition, sampled: int) -> Observation:
    fact = (
        f"no key occurs twice among {sampled} of the oldest and the newest records of {partition}, and compaction has "
        "removed none of them"
    )
    advice = (
        "cleanup.policy=compact keeps the last record of each key for ever, so the topic grows with its keys: write "
        "tombstones for keys that are no longer needed"
    )
    return _public(Cause.UNIQUE_KEYS, fact, advice, [partition])


def leftover_throttle(rates: Mapping[tuple[TopicPartition, int], int], moving_topics: Collection[str]) -> Observation:
    """`rates` has the limit in bytes per second, for each pair of a partition and the broker whose replica lags."""
    partitions = list(dict.fromkeys(partition for partition, _ in rates))
    (first, broker), rate = next(iter(rates.items()))
    fact = (
        f"a replication throttle limits the out-of-sync replicas of {first_few(partitions)}, although they are not "
        f"being reassigned: broker {broker} gets {sized(rate)} a second"
    )
    if not moving_topics:
        remedy = "`odradek cluster rebalance --cancel` removes all throttles, while no reassignment runs"
    elif first.topic not in moving_topics:
        topic = argument(first.topic, "TOPIC")
        remedy = (
            f"`odradek topic alter {topic} --delete-config {LEADER_THROTTLED_REPLICAS} "
            f"--delete-config {FOLLOWER_THROTTLED_REPLICAS}` frees that topic"
        )
    else:
        remedy = (
            "other partitions of that topic are being reassigned, so take only these out of "
            f"{LEADER_THROTTLED_REPLICAS} and {FOLLOWER_THROTTLED_REPLICAS}"
        )
    advice = f"waiting does not help if the partition gets more than that: {remedy}"
    return _public(Cause.REPLICATION_THROTTLE, fact, advice, partitions)
