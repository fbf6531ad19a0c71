"""This walkthrough checks requests about offsets: ListOffsets, OffsetForLeaderEpoch and DeleteRecords."""

from collections import Counter
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import LOG_APPEND_BIT
from odradek.core.records.build import Record
from odradek.core.wire import offsets
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.messages import EARLIEST, LATEST
from odradek.sim.walkthroughs.connections import TRANSACTION_COORDINATOR
from odradek.sim.walkthroughs.kafka_numbers import CONSUMER, LIST_OFFSETS_HIGHEST, LIST_OFFSETS_TIMEOUT_SINCE
from odradek.sim.walkthroughs.requests.batches import CODECS, batch_of
from odradek.sim.walkthroughs.requests.log_model import LogModel
from odradek.sim.walkthroughs.requests.modelled import Entries, Exchange, ModelledCluster, by_topic
from odradek.sim.walkthroughs.sandbox import Sandbox

MAX_TIMESTAMP: Final = -3
EARLIEST_LOCAL: Final = -4
LATEST_TIERED: Final = -5
EARLIEST_PENDING_UPLOAD: Final = -6
SPECIAL_SINCE: Final = {
    LATEST: 0,
    EARLIEST: 0,
    MAX_TIMESTAMP: 7,
    EARLIEST_LOCAL: 8,
    LATEST_TIERED: 9,
    EARLIEST_PENDING_UPLOAD: 11,
}
"""The first version of ListOffsets with each special timestamp. The last two find nothing without tiered storage."""

ISOLATION_SINCE: Final = 2
EPOCH_SINCE: Final = 4
PARTITIONS: Final = 4
UNKNOWN_PARTITIONS: Final = (("orders", -1), ("orders", PARTITIONS), ("missing", 0))


def lookup(partition: NamedPartition, timestamp: int = LATEST) -> tuple[str, offsets.ListOffsetsPartition]:
    """Return the entry of a ListOffsets request."""
    return partition[0], offsets.ListOffsetsPartition(partition_index=partition[1], timestamp=timestamp)


def list_offsets(
    model: ModelledCluster,
    lookups: Entries[offsets.ListOffsetsPartition],
    version: int = LIST_OFFSETS_TIMEOUT_SINCE - 1,
    **fields: Any,
) -> Exchange:
    """Build a ListOffsets, and its response from what the partitions hold now."""
    topics = by_topic(lookups)
    mentions = Counter((name, entry.partition_index) for name, entries in topics for entry in entries)
    request = offsets.ListOffsetsRequest(replica_id=CONSUMER, **fields)
    response = offsets.ListOffsetsResponse()
    for name, entries in topics:
        results = {}
        for entry in entries:
            index = entry.partition_index
            result = results[index] = offsets.ListOffsetsPartitionResponse(partition_index=index)
            log = model.logs.get((name, index))
            if mentions[name, index] > 1:
                result.error_code = ErrorCode.INVALID_REQUEST
            elif entry.timestamp < 0 and version < SPECIAL_SINCE.get(entry.timestamp, version + 1):
                result.error_code = ErrorCode.UNSUPPORTED_VERSION
            elif log is None:
                result.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            elif error := log.epoch_error(entry.current_leader_epoch):
                result.error_code = error
            else:
                _find(log, entry, log.visible_end(request.isolation_level), result)
        request.topics += (offsets.ListOffsetsTopic(name=name, partitions=entries),)
        response.topics += (offsets.ListOffsetsTopicResponse(name=name, partitions=tuple(results.values())),)
    return Exchange(request, response, version)


def _find(
    log: LogModel, entry: offsets.ListOffsetsPartition, end: int, result: offsets.ListOffsetsPartitionResponse
) -> None:
    """Fill in the result of a valid entry, for a client that sees the log up to `end`."""
    if entry.timestamp in (LATEST, EARLIEST, EARLIEST_LOCAL):
        result.offset = end if entry.timestamp == LATEST else log.start
        result.old_style_offsets = tuple(sorted({result.offset, log.start}, reverse=True))[: entry.max_num_offsets]
    elif entry.timestamp >= MAX_TIMESTAMP:
        times = {offset: log.timestamps[offset] for offset in range(log.start, end)}
        earliest = max(times.values(), default=0) if entry.timestamp == MAX_TIMESTAMP else entry.timestamp
        result.offset, result.timestamp = next((found for found in times.items() if found[1] >= earliest), (-1, -1))
        result.old_style_offsets = (end if result.offset < 0 else result.offset,)
    if result.offset >= 0:
        result.leader_epoch = log.epoch_at(result.offset)


def _check_lookups(model: ModelledCluster, version: int) -> None:
    """ListOffsets gives the model's result for times beside records, special timestamps, wrong epochs and
    duplicates."""
    rng = model.rng
    partitions = [*model.logs, rng.choice(UNKNOWN_PARTITIONS)]
    if model.sandbox.happens(0.2):
        partitions.insert(rng.choice([1, len(partitions)]), partitions[0])
    lookups = []
    for partition in partitions:
        log = model.logs.get(partition, LogModel(0))
        near_record = rng.choice([1, *log.timestamps.values()]) + rng.randint(-1, 1)
        newest = max(log.timestamps.values(), default=0)
        special = rng.choice([special for special, since in SPECIAL_SINCE.items() if since <= version])
        name, entry = lookup(
            partition,
            rng.choice([near_record, newest + rng.randrange(2), special, rng.randint(min(SPECIAL_SINCE) - 1, 0)]),
        )
        if version == 0:
            entry.max_num_offsets = rng.randint(1, 3)
        if version >= EPOCH_SINCE and model.sandbox.happens(0.2):
            entry.current_leader_epoch = log.epoch + rng.randint(-1, 1)
        lookups.append((name, entry))
    isolation_level = rng.randrange(2) if version >= ISOLATION_SINCE else 0
    model.client.check(*list_offsets(model, lookups, version, isolation_level=isolation_level, timeout_ms=500))


def _check_epochs(model: ModelledCluster) -> None:
    """OffsetForLeaderEpoch finds the end of each known epoch, for a client that has the current one or names none."""
    request = offsets.OffsetForLeaderEpochRequest()
    response = offsets.OffsetForLeaderEpochResponse()
    for name, index in (*model.logs, *UNKNOWN_PARTITIONS):
        log = model.logs.get((name, index))
        entry = offsets.OffsetForLeaderPartition(partition=index)
        result = offsets.EpochEndOffset(partition=index, error_code=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        if log is not None:
            entry.leader_epoch = model.rng.randint(-1, log.epoch + 1)
            entry.current_leader_epoch = model.rng.choice([-1, log.epoch + model.rng.randint(-1, 1)])
            result.error_code = log.epoch_error(entry.current_leader_epoch)
            if not result.error_code:
                result.leader_epoch, result.end_offset = log.end_of_epoch(entry.leader_epoch)
        request.topics += (offsets.OffsetForLeaderTopic(topic=name, partitions=(entry,)),)
        response.topics += (offsets.OffsetForLeaderTopicResult(topic=name, partitions=(result,)),)
    model.client.check(request, response)


def _check_deletion(model: ModelledCluster) -> None:
    """DeleteRecords moves the start of a log forwards, and at most to its last stable offset."""
    rng = model.rng
    before = [(rng.choice(UNKNOWN_PARTITIONS), rng.choice([-1, 0]))]
    for partition, log in rng.sample(list(model.logs.items()), 2):
        stable = log.last_stable_offset
        before.append(
            (partition, rng.choice([-2, -1, 0, log.start + 1, log.start + 2, stable, stable + 1, log.end + 1]))
        )
    rng.shuffle(before)
    model.client.check(*model.deletion(before, timeout_ms=rng.choice([-1, 0, 5000])))


def _draw_records(model: ModelledCluster) -> list[Record]:
    """Draw records whose timestamps have no order, and often repeat."""
    rng = model.rng
    contents = [None, b"", b"x", bytes(64)]
    base_ms = model.sandbox.now_ms
    return [
        Record(offset, base_ms + 64 * rng.randint(-3, 3), rng.choice(contents), rng.choice(contents))
        for offset in range(rng.randint(1, 5))
    ]


def offsets_describe_the_log(sandbox: Sandbox) -> None:
    """In every version, ListOffsets finds the ends of a log, the first record of a time and the largest timestamp, and
    OffsetForLeaderEpoch finds the end of an epoch. Both follow DeleteRecords, which stops at an open transaction."""
    rng = sandbox.rng
    settings = {"log.index.interval.bytes": rng.choice([1, 300, 4096]), "log.segment.bytes": 1024}
    model = ModelledCluster(sandbox, settings, {"work_per_turn": rng.choice([10, 60, 10_000])})
    partitions = model.create_topic("orders", PARTITIONS)
    (stamped,) = model.create_topic("stamped", partitions=1, settings={"message.timestamp.type": "LogAppendTime"})
    # Each round tries one more version, on logs that come to have a second epoch and an open transaction.
    for round_number in range(LIST_OFFSETS_HIGHEST + 1):
        if round_number == 4:
            model.begin_epoch()
        if round_number == 6:
            model.open_transaction(partitions[1])
        for partition in partitions[1:]:
            model.produce(partition, _draw_records(model), rng.choice(CODECS))
        records = _draw_records(model)
        now_ms = model.next_millisecond()
        stored = batch_of(records, attributes=LOG_APPEND_BIT, max_timestamp=now_ms)
        result = model.logs[stamped].append(stored, [now_ms] * len(records))
        result.log_append_time_ms = now_ms
        model.client.check(*model.produce_exchange([("stamped", (batch_of(records), result))]))
        _check_deletion(model)
        _check_epochs(model)
        for version in (
            0,
            round_number,
            rng.randint(1, LIST_OFFSETS_HIGHEST),
            rng.randint(SPECIAL_SINCE[MAX_TIMESTAMP], LIST_OFFSETS_HIGHEST),
            LIST_OFFSETS_HIGHEST,
        ):
            _check_lookups(model, version)
    # Records cannot be deleted from a topic that is only compacted, nor from an internal one.
    for name, policy in (("kept", ""), ("both", "compact,delete")):
        (allowed,) = model.create_topic(name, partitions=1, settings={"cleanup.policy": policy})
        model.client.check(*model.deletion([(allowed, 0)]))
    (compacted,) = model.create_topic("compacted", partitions=1, settings={"cleanup.policy": "compact"})
    model.client.check(*model.deletion([(compacted, 0)], error=ErrorCode.POLICY_VIOLATION))
    model.client.check(*model.deletion([(("compacted", 1), 0)]))
    model.client.check(*model.deletion([(TRANSACTION_COORDINATOR, 0)], error=ErrorCode.INVALID_TOPIC_EXCEPTION))
