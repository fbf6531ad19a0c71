"""This module brings idle copies back to running, at the start of the mirror and after every error.

The target reports where a copy ends, and the source confirms that it still has the same records up to there. The copy
then continues, begins anew, or halts because the two sides differ.

Invariant: the records of a copy are dropped only after a fetch from the very same topic has shown that this is
necessary. A range that the source no longer has is never bridged.
"""

from collections.abc import Mapping, Sequence
from itertools import batched

from odradek.core.features.mirroring.client.clusters import NO_LEADER, NamedPartition, per_topic
from odradek.core.features.mirroring.client.copies import PartitionCopy
from odradek.core.features.mirroring.client.flow import DIVERGENCE_ADVICE, append_request, positions, refusal, report
from odradek.core.features.mirroring.client.interface import (
    RetriableMirrorError,
    Script,
    error_text,
    response_error,
    send_requests,
)
from odradek.core.features.mirroring.client.last_batches import ComparedEnds, compare_ends
from odradek.core.features.mirroring.client.positions import SourceLog, read_logs
from odradek.core.features.mirroring.client.state import BACKOFF, MirrorNotice, MirrorState
from odradek.core.features.mirroring.client.topics import TOPICS_AT_ONCE
from odradek.core.types import NO_OFFSET, NO_TOPIC_ID
from odradek.core.wire.mirrors import PARTITIONS_MAX, RESET, AlterMirrorsRequest, MirrorChange, MirrorStart

LANE = "join"
IDLE_MS = 60_000

Generations = dict[PartitionCopy, int]


def keep_joining(state: MirrorState) -> Script[None]:
    """Start a script for the idle copies of each pair of source and target leaders, so that a broker that hangs holds
    up only its own partitions."""
    while True:
        pairs: dict[tuple[int, int], list[PartitionCopy]] = {}
        for copy in [copy for copy in state.idle if copy.retry_at <= state.now.mono]:
            source, target = state.source.leader(copy.partition)[0], state.target.leader(copy.partition)[0]
            if target == NO_LEADER:
                state.make_idle(copy, copy.problem if copy.halted else "the target has no leader", halt=copy.halted)
            else:
                pairs.setdefault((source, target), []).append(copy)
        for (source, target), copies in pairs.items():
            if not state.runs((LANE, source, target)):
                state.start((LANE, source, target), _join(state, source, target, copies[:PARTITIONS_MAX]))
        yield 2 * BACKOFF.first_ms if state.idle else IDLE_MS


def _unchanged(state: MirrorState, generations: Generations) -> list[PartitionCopy]:
    """Return the partition copies in `generations` that are still idle, and still have the `generation` noted there.
    The others were changed by another part of the mirror while the caller waited for responses."""
    return [copy for copy, generation in generations.items() if copy.generation == generation and copy in state.idle]


def _join(state: MirrorState, source: int, target: int, copies: Sequence[PartitionCopy]) -> Script[None]:
    generations = {copy: copy.generation for copy in copies if copy in state.idle}
    if not generations:
        return
    request = append_request(state, [(copy.partition.topic, report(state, copy)) for copy in generations])
    (response,) = yield [state.target.at(target, LANE, request)]
    by_partition = positions(response)
    for copy in _unchanged(state, generations):
        position = by_partition.get(copy.partition)
        if copy.halted:
            state.make_idle(copy, copy.problem, halt=True)
        elif why := refusal(response, position):
            state.make_idle(copy, why)
        else:
            assert position is not None
            if position.resets != copy.resets:
                copy.reset_to, copy.out_of_range = NO_OFFSET, False
            copy.resets, copy.start, copy.copied = position.resets, position.log_start_offset, position.high_watermark
            copy.position, copy.epoch = position.end_offset, position.source_epoch
            copy.current_ms = max(copy.current_ms, position.current_ms)
            if copy.topic.problem:
                state.make_idle(copy, "")
            elif source == NO_LEADER:
                state.make_idle(copy, "the source has no leader")

    if ends := {copy.partition: (copy.position, copy.epoch) for copy in _unchanged(state, generations)}:
        epochs = {partition: state.source.leader(partition)[1] for partition in ends}
        logs = yield from read_logs(state.source, source, LANE, ends)
        yield from _check_last_batches(state, generations, logs)
        for copy in _unchanged(state, generations):
            copy.source_node, copy.target_node, copy.leader_epoch = source, target, epochs[copy.partition]
            _decide_on_copy(state, copy, logs[copy.partition])
    if resetting := _unchanged(state, generations):
        yield from _reset(state, {copy: copy.generation for copy in resetting})


def _check_last_batches(
    state: MirrorState, generations: Generations, logs: Mapping[NamedPartition, SourceLog | str]
) -> Script[None]:
    """Halt the copies whose last batch differs from the source's, where only the records can show that.

    A source without topic ids may have another topic of the same name by now. A source with one replica may have been
    restored from a backup, and may have grown again in the same leader epoch.
    """
    ends = {}
    for copy in _unchanged(state, generations):
        log = logs[copy.partition]
        if copy.is_empty or isinstance(log, str) or log.diverges_at != NO_OFFSET:
            continue
        if copy.topic.source_id != NO_TOPIC_ID and not state.source.has_one_replica(copy.topic.name):
            continue
        if copy.copied < copy.position:
            state.make_idle(copy, "the target: the last batch is not committed yet")
        else:
            ends[copy.partition] = copy.position
    try:
        compared = yield from compare_ends(state.source, state.target, LANE, ends)
    except RetriableMirrorError as error:
        compared = ComparedEnds([], dict.fromkeys(ends, str(error)))
    differing = set(compared.differing)
    for copy in _unchanged(state, generations):
        if copy.partition in compared.unreadable:
            state.make_idle(copy, compared.unreadable[copy.partition])
        elif copy.partition in differing:
            cause = "has made the topic anew" if copy.topic.source_id == NO_TOPIC_ID else "has lost records"
            why = f"the source has another record at offset {copy.position - 1}, so it {cause}: {DIVERGENCE_ADVICE}"
            state.make_idle(copy, why, halt=True)


def _decide_on_copy(state: MirrorState, copy: PartitionCopy, log: SourceLog | str) -> None:
    """Compare a copy with its source's log. Then let it run, make it retry or halt, or leave it idle with `reset_to`
    set."""
    if isinstance(log, str):
        state.make_idle(copy, log)
        return
    copy.source_start, copy.source_end = log.start, log.high_watermark
    # With several replicas the high watermark may be behind for a while, so a fetch must confirm that the log is short.
    is_end_certain = copy.out_of_range or state.source.has_one_replica(copy.topic.name)
    cut = log.diverges_at
    if cut == NO_OFFSET and is_end_certain and log.high_watermark < copy.position:
        cut = log.high_watermark
    if cut != NO_OFFSET:
        why = f"the source has lost its records from offset {cut} on, and the copy has them up to {copy.position}"
        if cut == 0 and copy.topic.source_id == NO_TOPIC_ID:  # Odradek begins a recreated topic in a higher epoch.
            why += ", so it has probably made the topic anew"
        state.make_idle(copy, f"{why}: {DIVERGENCE_ADVICE}", halt=True)
    elif not state.knows_settings(copy.topic):
        state.make_idle(copy, "the settings of the topic cannot be read: the mirror's log says why")
    elif copy.fetch_offset < log.start and (copy.is_empty or copy.out_of_range):
        if not copy.is_empty:
            lost = f"the source has deleted offsets {copy.position} to {log.start - 1} before they were copied"
            state.notices.append(
                MirrorNotice(f"{copy.partition} begins anew at offset {log.start}: {lost}", warning=True)
            )
        copy.reset_to = log.start
    elif copy.reset_to == NO_OFFSET:
        copy.out_of_range = False
        state.run(copy)


def _reset(state: MirrorState, generations: Generations) -> Script[None]:
    starts = per_topic(
        (
            it.partition.topic,
            MirrorStart(partition_index=it.partition.partition, resets=it.resets, start_offset=it.reset_to),
        )
        for it in generations
    )
    changes = [
        MirrorChange(name=name, operation=RESET, generation=state.topics[name].generation, partitions=some)
        for name, some in starts
    ]
    requests = [AlterMirrorsRequest(topics=tuple(some)) for some in batched(changes, TOPICS_AT_ONCE)]
    responses = yield from send_requests([state.target.anywhere(LANE, request) for request in requests])
    errors: dict[str, str] = {}
    for request, response in zip(requests, responses, strict=True):
        errors |= {change.name: response_error(response) for change in request.topics}
        for result in () if response_error(response) else response.topics:
            errors[result.name] = error_text(result.error_code, result.error_message) if result.error_code else ""
    for copy in _unchanged(state, generations):
        why = errors[copy.partition.topic]
        state.resets += not why and not copy.is_empty
        copy.copied = NO_OFFSET
        state.make_idle(copy, f"the target does not reset it: {why}" if why else "")
