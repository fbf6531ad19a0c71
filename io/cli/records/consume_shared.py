"""This module consumes as a member of a share group, in which each record goes to one of the members.

Invariant: a record is accepted only after it has left the output's pipe; the other records are released.
"""

import shlex
from collections.abc import Iterator
from contextlib import suppress

from odradek.io.base.errors import Failed
from odradek.io.base.runtime import monotonic
from odradek.io.base.text import shown
from odradek.io.cli.records.consuming import Order, Output
from odradek.io.cli.records.pipe_reader import PipeReader
from odradek.io.cli.shared.terminal import warn_harmless
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import GROUP, change_configs, describe_configs
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.errors import ClientError, ServerError
from odradek.io.client.fetcher import Chunk
from odradek.io.client.share_consumer import ACCEPT, RECORDS_MAX, REJECT, Delivery, ShareConsumer
from odradek.io.client.unpack import weight
from odradek.io.tools.formats.moments import START, Moment

RESET = "share.auto.offset.reset"
WRITE_BYTES = 64 * 1024
"""Records are printed in portions of at most about this many bytes."""
POLL_S = 5.0
"""The records of a poll that a slow reader has not reached in this time are released, before their locks expire."""


def set_beginning(connected: Client, group: str, topics: tuple[str, ...], begin: Moment | None) -> None:
    """Set the share group's `share.auto.offset.reset` to earliest or latest, according to the requested start position
    `begin`. Without `begin`, warn if the default makes the group skip existing records."""
    metadata = connected.topics(topics)
    if begin is not None:
        wanted = "earliest" if begin.kind == START else "latest"
        with suppress(ServerError):
            if _beginning(connected, group)[0] == wanted:
                return
        change_configs(connected, GROUP, group, {RESET: wanted})
        backoff = connected.backoff()
        with suppress(ServerError):  # A broker learns of the change a moment after the controller.
            while _beginning(connected, group)[0] != wanted and backoff.pause():
                pass
        return
    with suppress(ClientError):
        known = {partition for partition, state in connected.share_offsets(group).items() if state.start is not None}
        partitions = {
            TopicPartition(name, partition.number) for name, topic in metadata.items() for partition in topic.partitions
        }
        if partitions - known and _beginning(connected, group) == ("latest", False):
            first, last = (
                offsets_at(connected, dict.fromkeys(partitions - known, when)) for when in (EARLIEST, LATEST)
            )
            if first != last:
                fix = shlex.join([group, *(f"--topic={name}" for name in topics), "--to=earliest", "--execute"])
                warn_harmless(
                    [shown(f"the group skips the records that exist.  To read them: odradek group reset-offsets {fix}")]
                )


def _beginning(connected: Client, group: str) -> tuple[str | None, bool]:
    """The value of `share.auto.offset.reset`, and whether it is set on the group itself."""
    entries = describe_configs(connected, GROUP, [group], keys=(RESET,))[group]
    return next(((entry.value, entry.own) for entry in entries if entry.name == RESET), (None, False))


def read_shared(
    connected: Client,
    group: str,
    order: Order,
    output: Output,
    pipe: PipeReader,
    outcome: int = ACCEPT,
    reject_errors: bool = False,
) -> None:
    """Print records until the requested number is reached.  `outcome` is the acknowledgement of those that were
    printed.  With `reject_errors`, a record that cannot be printed is rejected, and does not end the command."""
    consumer = ShareConsumer(connected, group, order.topics)
    unread: set[tuple[TopicPartition, int]] = set()  # The records in the pipe. They stay acquired.

    def acknowledge_read() -> None:
        if pipe.has_read_all():
            while unread:
                consumer.acknowledge(*unread.pop(), outcome)

    # A record that is released has used up one of its deliveries, so few are acquired ahead of a pipe's reader.
    wanted = 1 if pipe.is_watched else RECORDS_MAX
    try:
        while not output.is_full and not (order.exit_at_end and consumer.at_end()):
            acknowledge_read()
            polled = consumer.poll(min(wanted, output.left), hold=bool(unread))
            # A record whose lock has expired in the pipe comes again.
            deliveries = ((at, record) for at, record in polled if (at, record.offset) not in unread)
            began = monotonic()
            left_before = output.left
            for partition, records in _portions(deliveries, output, pipe, 0 if reject_errors else WRITE_BYTES):
                try:
                    output.write([Chunk(partition, [*records], records[-1].offset + 1)])
                except Failed as error:
                    if not reject_errors:
                        raise
                    warn_harmless([f"the record at offset {records[0].offset} of {partition} is rejected: {error}"])
                    consumer.acknowledge(partition, records[0].offset, REJECT)
                    continue
                unread.update((partition, record.offset) for record in records)
                pipe.await_read(consumer.keep_alive)
                output.resumed()
                acknowledge_read()
                if pipe.is_watched and monotonic() > began + POLL_S:
                    break
            if pipe.is_watched and output.left < left_before:
                wanted = _next_poll_size(left_before - output.left, monotonic() - began)
            _warn_of_failed_acknowledgements(consumer)
    finally:
        acknowledge_read()
        consumer.close()
        _warn_of_failed_acknowledgements(consumer)
    if unread:
        warn_harmless(
            ["the records that nothing has read from the pipe yet are released, so the group gets them again"]
        )


def _next_poll_size(taken: int, duration_s: float) -> int:
    """Acquire half as many records again while the reader needs well under `POLL_S` for them, and otherwise fewer."""
    return taken + max(1, taken // 2) if duration_s < POLL_S / 5 else max(1, taken // 2)


def _portions(
    deliveries: Iterator[tuple[TopicPartition, Delivery]], output: Output, pipe: PipeReader, size_max: int
) -> Iterator[tuple[TopicPartition, list[Delivery]]]:
    """Group the deliveries into runs of one partition and about `size_max` bytes, with no more records than `output`
    and `pipe` take."""
    current, records, size = TopicPartition("", 0), list[Delivery](), 0
    for partition, record in deliveries:
        if records and (partition != current or size >= size_max or len(records) >= pipe.portion):
            yield current, records
            records, size = [], 0
        if len(records) >= output.left:
            break
        records.append(record)
        current, size = partition, size + weight(record)
    if records:
        yield current, records


def _warn_of_failed_acknowledgements(consumer: ShareConsumer) -> None:
    while consumer.failed:
        partition, count, error = consumer.failed.pop(0)
        warn_harmless([f"{count} printed records of {partition} may be delivered again: {error}"])
