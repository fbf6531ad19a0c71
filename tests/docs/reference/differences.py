"""The differences from Apache Kafka that users notice, from the table of the differential test."""

from collections.abc import Iterator

from tests.docs.markdown import table
from tests.jvm.twin.differences import TABLE

INTRODUCTIONS = {
    "Safer defaults": (
        "With default settings, Odradek prevents these ways to skip, lose or leak records, and Kafka does not. If you "
        "test with Odradek and deploy on Kafka, your tests will not reveal them."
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
    for subject, entries in TABLE.items():
        if rows := [(entry.what, entry.kafka, entry.here, entry.why) for entry in entries if not entry.minor]:
            yield f"## {subject}"
            if subject in INTRODUCTIONS:
                yield INTRODUCTIONS[subject]
            yield table(("what", "Kafka", "Odradek", "why"), rows)
