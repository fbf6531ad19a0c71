"""This module consumes as a member of a share group, in which each record goes to one of the members.

Invariant: a record is accepted only after it was passed to the operating system; the other records are released.
"""

import shlex
from collections.abc import Iterator
from contextlib import suppress

from odradek.io.base.errors import Failed
from odradek.io.base.text import shown
from odradek.io.cli.records.consuming import Order, Output
from odradek.io.cli.records.pipe_reader import PipeReader
from odradek.io.cli.shared.terminal import warn
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import GROUP, change_configs, describe_configs
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.errors import ClientError, ServerError
from odradek.io.client.fetcher import Chunk
from odradek.io.client.share_consumer import ACCEPT, REJECT, RELEASE, Delivery, ShareConsumer
from odradek.io.client.unpack import weight
from odradek.io.tools.formats.moments import START, Moment

RESET = "share.auto.offset.reset"
WRITE_BYTES = 64 * 1024
"""Records are printed in portions of about this many bytes. The records of a portion count as accepted once it has been
written."""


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
                warn(
                    [shown(f"the group skips the records that exist.  To read them: odradek group reset-offsets {fix}")]
                )


def _beginning(connected: Client, group: str) -> tuple[str | None, bool]:
    """The value of `share.auto.offset.reset`, and whether it is set on the group itself."""
    entries = describe_configs(connected, GROUP, [group], keys=(RESET,))[group]
    return next(((entry.value, entry.own) for entry in entries if entry.name == RESET), (None, False))


def read_shared(
    connected: Client, group: str, order: Order, output: Output, outcome: int = ACCEPT, reject_errors: bool = False
) -> None:
    """Print records until the requested number is reached.  `outcome` is the acknowledgement of those that were
    printed.  With `reject_errors`, a record that cannot be printed is rejected, and does not end the command."""
    consumer = ShareConsumer(connected, group, order.topics)
    reader = PipeReader()
    try:
        while not output.is_full and not (order.exit_at_end and consumer.at_end()):
            # A record that is released has used up one of its deliveries, so few are acquired ahead of the reader.
            wanted = min(output.left, max(1, reader.taken // 2)) if reader.is_followed else output.left
            portion_bytes = 0 if reject_errors or reader.is_followed else WRITE_BYTES
            for partition, records in _portions(consumer.poll(wanted), output, portion_bytes):
                result = outcome
                try:
                    output.write([Chunk(partition, [*records], records[-1].offset + 1)])
                except Failed as error:
                    if not reject_errors:
                        raise
                    warn([f"the record at offset {records[0].offset} of {partition} is rejected: {error}"])
                    result = REJECT
                for record in records:
                    consumer.acknowledge(partition, record.offset, result)
                if reader.is_followed:
                    try:
                        reader.await_read()
                    except BrokenPipeError:
                        consumer.acknowledge(partition, records[0].offset, RELEASE)
                        raise
            _warn_of_failed_acknowledgements(consumer)
    finally:
        consumer.close()
        _warn_of_failed_acknowledgements(consumer)


def _portions(
    deliveries: Iterator[tuple[TopicPartition, Delivery]], output: Output, size_max: int
) -> Iterator[tuple[TopicPartition, list[Delivery]]]:
    """Group the deliveries into runs of one partition and about `size_max` bytes, with no more records than `output`
    takes."""
    current, records, size = TopicPartition("", 0), list[Delivery](), 0
    for partition, record in deliveries:
        if records and (partition != current or size >= size_max):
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
        warn([f"{count} printed records of {partition} may be delivered again: {error}"])
