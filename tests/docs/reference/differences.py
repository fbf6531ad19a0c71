"""The differences from Apache Kafka that users notice, from the table of the differential test."""

from collections.abc import Iterator

from tests.docs.markdown import table
from tests.jvm.twin.differences import TABLE, Difference

INTRODUCTIONS = {
    "Safer defaults": (
        "With default settings, a node that keeps its data prevents these ways to skip, lose or leak records, and "
        "Kafka does not."
    ),
}


def parts() -> Iterator[str]:
    yield "# Differences from Kafka"
    minor = sum(entry.minor for entries in TABLE.values() for entry in entries)
    yield (
        "This page lists the differences from Apache Kafka 4.4 that an application or an operator may notice. "
        f"[The full list](../../tests/jvm/twin/differences.toml) has {minor} more, mostly details of the protocol. "
        "A [differential test](../../tests/jvm/twin/README.md) sends the same requests to both brokers, and fails if "
        "their responses differ in any other way. [Limits](limits.md) lists what Odradek does not support."
    )
    yield (
        "A broker whose data is thrown away [emulates Kafka](../using/integration-tests.md#kafkas-verdict). The column "
        '"in tests" says whether such a broker behaves as Kafka does, or keeps the difference.'
    )
    for subject, entries in TABLE.items():
        if rows := [_row(entry) for entry in entries if not entry.minor]:
            yield f"## {subject}"
            if subject in INTRODUCTIONS:
                yield INTRODUCTIONS[subject]
            yield table(("what", "Kafka", "Odradek", "why", "in tests"), rows)


def _row(entry: Difference) -> tuple[str, ...]:
    return entry.what, entry.kafka, entry.here, entry.why, "as Kafka" if entry.emulated else "differs"
