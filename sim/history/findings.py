"""This module collects findings, and defines their classes and when each class is allowed.

Invariant: a history is invalid exactly when a finding of a class that is not allowed was added.
"""

from typing import Any

import attrs

ALLOWED = {
    "int-send-skip": "other producers write between two sends",
    "G0": "Kafka does not isolate writes",
    "G0-process": "Kafka does not isolate writes",
    "G0-realtime": "Kafka does not isolate writes",
}
"""The classes of findings that are always allowed, each with the reason."""

ALLOWED_IF_DEPOSED = dict.fromkeys(
    ("committed-offset-regressed", "end-offset-below-ack", "end-offset-regressed"),
    "a leader that was cut off does not know of its successor",
)
"""The classes of findings that are also allowed if a leader may have been replaced without knowing it
(`Terms.deposed`), each with the reason."""

CLASSES = {
    "inconsistent-offsets": "one offset held two values",
    "duplicate": "one value held two offsets",
    "G1a": "a committed read saw a value whose send failed or was aborted",
    "precommitted-read": "a transaction read its own write before it committed",
    "unseen": "an acked value was never read, the final reading included",
    "vanished": "a value that had been read was missing from the final reading",
    "resurrected": "a deleted record key of a compacted topic has a value in a final reading",
    "lost-write": "a committed value was never read, though later ones were",
    "int-poll-skip": "one operation read past a value",
    "int-nonmonotonic-poll": "one operation read backwards or twice",
    "int-send-skip": "two sends of one operation are not neighbours",
    "int-nonmonotonic-send": "sends of one operation landed out of order",
    "poll-skip": "a process read past a value between two operations",
    "nonmonotonic-poll": "a process read backwards or twice between two operations",
    "nonmonotonic-send": "sends of one process landed out of order",
    "G0": "a cycle of writes over writes",
    "G0-process": "a cycle of writes over writes and one process's order",
    "G0-realtime": "a cycle of writes over writes and real time",
    "G1c": "a cycle of operations that read each other's writes",
    "G1c-process": "such a cycle with one process's order",
    "G1c-realtime": "such a cycle with real time: a value was read before it was sent",
    "phantom": "a value was read that was never sent to that key",
    "corrupt-value": "a value was read whose checksum is wrong",
    "corrupt-fields": "timestamp, headers or key bytes differ from those that were sent",
    "zero-offset": "several acked sends were told offset 0",
    "offset-reuse": "several acked sends were told the same offset",
    "ack-offset-mismatch": "a value was acked at one offset and read at another",
    "offset-gap": "an offset is missing where none may be",
    "torn-txn": "part of a committed transaction was read, part of it never",
    "committed-offset-regressed": "a committed offset went back",
    "committed-offset-aborted": "an offset was committed that only failed or aborted commits wrote",
    "committed-offset-phantom": "an offset was fetched that no client committed",
    "zombie-commit": "a commit of an old generation was accepted after a newer one's",
    "group-exclusivity": "two members owned one key in one generation",
    "end-offset-below-ack": "the end offset was below an offset acked before",
    "end-offset-regressed": "the end offset went back within a leader epoch",
    "share-held-twice": "two members of a share group held one record",
    "share-delivered-after-finish": "a record was delivered after it was accepted or rejected",
    "share-beyond-limit": "a record was delivered more often than its group allows",
    "share-count-regressed": "the delivery count of a record did not grow after its release",
    "share-lost": "a share group passed a record without a cause, or without its dead letter",
    "share-letter-of-accepted": "a record that was accepted has a dead letter",
}
"""Every class of finding and what it says, in one line."""


@attrs.frozen(kw_only=True)
class Finding:
    error: str
    key: str | None
    text: str
    lines: tuple[int, ...]
    allowed: str = ""  # why it is allowed; empty: it is not
    detail: dict[str, Any]


@attrs.frozen(kw_only=True)
class HistoryReport:
    """Whether the history is valid, the count and first findings of each class, and hints."""

    valid: bool
    errors: dict[str, int]
    allowed: dict[str, int]
    findings: tuple[Finding, ...]
    information: dict[str, Any]

    def as_json(self) -> dict[str, Any]:
        return attrs.asdict(self)

    def text(self) -> str:
        """The text for people: whether the history is valid, then each class with its examples."""
        known = self.information
        size = f"{known['entries']} entries, {known['sent']} values sent, {known['reads']} reads"
        lines = [f"{'VALID' if self.valid else 'INVALID'}: {size}"]
        for title, counts in (("error", self.errors), ("allowed", self.allowed)):
            for error in sorted(counts):
                lines.append(f"\n{title} {error} x {counts[error]}: {CLASSES[error]}")
                shown = [
                    finding
                    for finding in self.findings
                    if finding.error == error and bool(finding.allowed) is (counts is self.allowed)
                ]
                lines += [f"  {line}" for listed in shown for line in listed.text.split("\n")]
                if len(shown) < counts[error]:
                    lines.append(f"  ... and {counts[error] - len(shown)} more")
        return "\n".join(lines)


class Findings:
    """Collects findings; keeps the first few of each class and counts the rest."""

    def __init__(self, examples_max: int, deposed: bool = False) -> None:
        self.examples_max = examples_max
        self.always = ALLOWED | (ALLOWED_IF_DEPOSED if deposed else {})
        self.errors: dict[str, int] = {}
        self.allowed: dict[str, int] = {}
        self.kept: list[Finding] = []
        self.known: set[int] = set()  # hashes of (class, text): there may be a million long texts

    def wants(self, error: str) -> bool:
        """Whether another finding of this class would be kept with its text."""
        return max(self.errors.get(error, 0), self.allowed.get(error, 0)) < self.examples_max

    def add(
        self,
        error: str,
        text: str,
        *,
        key: str | None = None,
        lines: tuple[int, ...] = (),
        allowed: str = "",
        **detail: Any,
    ) -> None:
        """Add one finding. A finding with the same class and text is counted once, even if both isolation levels report
        it."""
        assert error in CLASSES
        if (fingerprint := hash((error, text))) in self.known:
            return
        self.known.add(fingerprint)
        allowed = self.always.get(error, allowed)
        counts = self.allowed if allowed else self.errors
        counts[error] = counts.get(error, 0) + 1
        if counts[error] <= self.examples_max:
            self.kept.append(Finding(error=error, key=key, text=text, lines=lines, allowed=allowed, detail=detail))

    def report(self, information: dict[str, Any]) -> HistoryReport:
        return HistoryReport(
            valid=not self.errors,
            errors=dict(sorted(self.errors.items())),
            allowed=dict(sorted(self.allowed.items())),
            findings=tuple(self.kept),
            information=information,
        )
