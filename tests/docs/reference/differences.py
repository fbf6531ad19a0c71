"""The accepted differences from Apache Kafka, from the table of the differential test."""

from collections.abc import Iterator

from tests.docs.markdown import table
from tests.jvm.twin.differences import TABLE

INTRODUCTIONS = {
    "Safer defaults": (
        "With default settings, Odradek prevents these ways to skip, lose or leak records, and Kafka does not. If you "
        "test with Odradek and deploy on Kafka, your tests will not show them."
    ),
}


def parts() -> Iterator[str]:
    yield "# Differences from Kafka"
    yield (
        "Odradek differs from Apache Kafka 4.4 in these points. A [differential test](../../tests/jvm/twin/README.md) "
        "sends the same requests to one or three nodes of each, and fails on any difference in the responses that is "
        "not listed here. *Compared* marks the differences that this test sees; the others need a crash, a login, "
        "time, or a look at the disk."
    )
    yield (
        "[Kafka's tools](../using/command-line.md#kafkas-shell-tools) and [metrics](../operating/monitoring.md) "
        "are compared on their own pages. [Limits](limits.md) lists what Odradek does not do."
    )
    for subject, entries in TABLE.items():
        yield f"## {subject}"
        if subject in INTRODUCTIONS:
            yield INTRODUCTIONS[subject]
        rows = [
            (entry.what, entry.kafka, entry.here, entry.why, "yes" * bool(entry.lines or entry.sometimes))
            for entry in entries
        ]
        yield table(("what", "Kafka", "Odradek", "why", "compared"), rows)
