"""This walkthrough checks the errors for faults in the header of a produced batch."""

from typing import Final

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import (
    CONTROL_BIT,
    DELETE_HORIZON_BIT,
    GZIP,
    LOG_APPEND_BIT,
    LZ4,
    NONE,
    TRANSACTIONAL_BIT,
    ZSTD,
)
from odradek.core.records.build import Record
from odradek.sim.walkthroughs.kafka_numbers import PRODUCE_HIGHEST, PRODUCE_ZSTD_SINCE
from odradek.sim.walkthroughs.requests.batches import (
    HEADER,
    batch_of,
    batch_of_size,
    body_of,
    changed,
)
from odradek.sim.walkthroughs.requests.modelled import ModelledCluster, rejection
from odradek.sim.walkthroughs.sandbox import Sandbox

LENGTH_MIN: Final = 49
"""The value of the field `length` in a batch that has only its header."""
MAGIC_AT: Final = 16
UNUSED_ATTRIBUTE: Final = 0x100
UNKNOWN_CODECS: Final = (5, 7)


def _header_cases(records: list[Record], size_max: int) -> dict[ErrorCode, dict[str, bytes]]:
    """Return batches by the error that their headers must cause, and by their description."""
    batch = batch_of(records)
    now_ms = records[0].timestamp
    smallest = [Record(offset, now_ms, None, None) for offset in range(3)]
    too_large = batch_of_size(size_max + 1, now_ms)
    idempotent = changed(batch, producer_id=0, producer_epoch=0, base_sequence=0)
    return {
        ErrorCode.NONE: {
            "the largest size": batch_of_size(size_max, now_ms),
            "the smallest records": batch_of(smallest),
            "no timestamp": batch_of([Record(0, -1, None, None)]),
            "a leader epoch": changed(batch, leader_epoch=77),
            "a sequence without a producer": changed(batch, producer_epoch=0, base_sequence=0),
            "producer 0": idempotent,
        },
        ErrorCode.CORRUPT_MESSAGE: {
            "a wrong CRC": batch[:-1] + bytes([batch[-1] ^ 1]),
            "only a header, with a wrong CRC": batch_of(records, NONE, b"", crc=0),
            "a length below that of a header": changed(batch, length=LENGTH_MIN - 1),
            "an unknown magic, cut after it": changed(batch, magic=3)[: MAGIC_AT + 1],
            **{f"magic {magic}": changed(batch, magic=magic) for magic in (-1, 3)},
        },
        ErrorCode.INVALID_RECORD: {
            **{
                f"only {size} bytes": batch[:size]
                for size in (0, MAGIC_AT, MAGIC_AT + 1, HEADER.size - 1, HEADER.size, len(batch) - 1)
            },
            **{f"magic {magic}": changed(batch, magic=magic) for magic in (0, 1)},
            **{
                f"attribute {bit}": changed(batch, attributes=bit)
                for bit in (CONTROL_BIT, DELETE_HORIZON_BIT, UNUSED_ATTRIBUTE)
            },
            **{f"codec {codec} in name only": changed(batch, attributes=codec) for codec in (GZIP, LZ4, ZSTD)},
            "gzip under the name of lz4": batch_of(records, GZIP, attributes=LZ4),
            "the length of a header": changed(batch, length=LENGTH_MIN),
            "a second batch": batch + batch,
            "a further byte": batch + b"\0",
            "a base offset": changed(batch, base_offset=1),
            "a base offset and too many bytes": changed(too_large, base_offset=1),
            "no records": batch_of(records, NONE, b"", count=0, last_offset_delta=-1),
            "a gap at its end": changed(batch, last_offset_delta=len(records)),
            "more records than fit": batch_of(smallest, NONE, body_of(smallest)[:-1]),
            "producer -2": changed(idempotent, producer_id=-2),
            "a producer without an epoch": changed(idempotent, producer_id=5, producer_epoch=-1),
            "a producer without a sequence": changed(idempotent, producer_id=5, base_sequence=-1),
            "a transaction without a producer": changed(idempotent, producer_id=-1, attributes=TRANSACTIONAL_BIT),
        },
        ErrorCode.INVALID_TIMESTAMP: {
            "LogAppendTime": changed(batch, attributes=LOG_APPEND_BIT),
        },
        ErrorCode.MESSAGE_TOO_LARGE: {"a byte too many": too_large, "a wrong CRC too": changed(too_large, crc=0)},
        ErrorCode.UNSUPPORTED_COMPRESSION_TYPE: {
            f"codec {codec}": changed(batch, attributes=codec) for codec in UNKNOWN_CODECS
        },
        ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: {
            "no transactional id": changed(idempotent, producer_id=5, attributes=TRANSACTIONAL_BIT)
        },
    }


def batch_headers_are_checked(sandbox: Sandbox) -> None:
    """Each fault in the header of a batch gets the error that the manual names, also without the validation of records.
    A rejected batch leaves nothing in the log, and the metrics count it as Kafka's do."""
    model = ModelledCluster(sandbox)
    size_max = sandbox.rng.randint(300, 2000)
    for topic, validates in (("checked", "true"), ("trusted", "false")):
        (partition,) = model.create_topic(
            topic, partitions=1, settings={"max.message.bytes": size_max, "record.validation.enable": validates}
        )
        client = model.connect()
        version = sandbox.rng.randint(PRODUCE_ZSTD_SINCE, PRODUCE_HIGHEST)
        records = model.admin.new_records(3)
        cases = _header_cases(records, size_max)
        for error, batches in cases.items():
            for case, batch in batches.items():
                client.check(*model.append(partition, batch, error, version=version), case=f"a batch with {case}")
        # As in Kafka, a corrupt or oversized batch does not count as a failed request.
        expected = (ErrorCode.NONE, ErrorCode.CORRUPT_MESSAGE, ErrorCode.MESSAGE_TOO_LARGE)
        model.check_metrics(
            topic,
            totalproducerequests=sum(map(len, cases.values())),
            failedproducerequests=sum(len(batches) for error, batches in cases.items() if error not in expected),
            bytesrejected=sum(map(len, cases[ErrorCode.MESSAGE_TOO_LARGE].values())),
            bytesin=sum(map(len, cases[ErrorCode.NONE].values())),
            messagesin=model.logs[partition].end,
        )
        # A null in place of the records is invalid too.
        client.check(*model.produce_exchange([(topic, (None, rejection(0, ErrorCode.INVALID_RECORD)))], version))
        # A zstd batch needs a recent version, also when its connection repeats the request.
        for version in (PRODUCE_ZSTD_SINCE - 1, PRODUCE_ZSTD_SINCE):
            client = model.connect()
            error = ErrorCode.NONE if version == PRODUCE_ZSTD_SINCE else ErrorCode.UNSUPPORTED_COMPRESSION_TYPE
            for _ in range(2):
                client.check(*model.append(partition, batch_of(records, ZSTD), error, version=version))
    model.check_logs()
