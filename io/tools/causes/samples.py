"""This module reads the keys of a few consecutive records.

Invariant: a sample is one fetch, and has at most `RECORDS_MAX` records.
"""

from itertools import islice

from odradek.io.client import Client, TopicPartition
from odradek.io.client.fetcher import fetch_batches
from odradek.io.client.unpack import Omitted, unpacked

RECORDS_MAX = 200
FETCH_BYTES = 256 * 1024
RECORD_BYTES_MAX = 1024 * 1024
KEY_BYTES_MAX = 1024
"""A record with a longer key is left out, so that a sample takes little memory."""


def sample_keys(client: Client, leader: int, partition: TopicPartition, offset: int) -> dict[int, bytes | None]:
    """Return the keys of the records from `offset` on, by their offsets. Raises `ClientError`."""
    link = client.node(leader)
    if link.throttled_s:  # A sample must not use up the time of other requests.
        return {}
    records = (
        record
        for batch in fetch_batches(link, partition, offset, FETCH_BYTES)
        for record in unpacked(
            partition, batch, offset, record_bytes_max=RECORD_BYTES_MAX, omit=True, deadline=client.deadline
        )
    )
    return {
        record.offset: record.key
        for record in islice(records, RECORDS_MAX)
        if not isinstance(record, Omitted) and len(record.key or b"") <= KEY_BYTES_MAX
    }
