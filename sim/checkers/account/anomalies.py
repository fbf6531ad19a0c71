"""This module decides whether the loss of a record explains a finding of the history checker.

The history checker assumes that each partition has one log. After a loss, clients have seen two: the log with the lost
records, and the one that has replaced it.

Invariant: a finding about two records is explained only if leaders have appended both at the offsets that clients saw,
no log ever had both, and the account names the faults or the operator's act that lost one of them.
"""

from itertools import combinations
from typing import NamedTuple

from odradek.sim.checkers.account.accounting import Account
from odradek.sim.checkers.account.leader_logs import LeaderLogs
from odradek.sim.checkers.account.stored import StoredRecord
from odradek.sim.checkers.model import NamedPartition, text_of
from odradek.sim.history.findings import Finding
from odradek.sim.history.isolation_view import SHOWN_MAX


class Observation(NamedTuple):
    """A value of the history, with an offset at which it was acknowledged or read."""

    offset: int
    value: str


class Anomalies:
    """This class compares findings with the account, after the final reading of a run."""

    def __init__(self, account: Account, leader_logs: LeaderLogs) -> None:
        self._account = account
        self._leader_logs = leader_logs

    def is_explained(self, name: NamedPartition, finding: Finding) -> bool:
        """Return whether a loss explains a finding about the partition `name`."""
        detail = finding.detail
        match finding.error:
            case "duplicate":
                lists_all_offsets = len(detail["offsets"]) < SHOWN_MAX
                return lists_all_offsets and self._is_once_in_each_log(name, detail["value"], detail["offsets"])
            case "ack-offset-mismatch":
                return self._is_once_in_each_log(name, detail["value"], [detail["acked"], detail["read"]])
            case "nonmonotonic-send" | "int-nonmonotonic-send":
                return self._is_from_a_lost_log(name, Observation(*detail["earlier"]), Observation(*detail["later"]))
        return False

    def _is_once_in_each_log(self, name: NamedPartition, value: str, offsets: list[int]) -> bool:
        """Return whether each copy of a value was in another log, and at most one of them is not lost."""
        return all(
            self._is_from_a_lost_log(name, first, second) or self._is_from_a_lost_log(name, second, first)
            for first, second in combinations([Observation(offset, value) for offset in offsets], 2)
        )

    def _is_from_a_lost_log(self, name: NamedPartition, lost: Observation, other: Observation) -> bool:
        """Return whether the account explains the loss of the record `lost`, and no log had it along with `other`."""
        lost_record = self._record(name, lost)
        other_record = self._record(name, other)
        return (
            lost_record is not None
            and other_record is not None
            and lost_record in self._account.evidence.partitions[name].copies.explained
            and lost_record not in self._account.entries[name].read_back
            and self._leader_logs.never_shared_a_log(name, lost_record, other_record)
        )

    def _record(self, name: NamedPartition, seen: Observation) -> StoredRecord | None:
        """Return the appended record with this offset and value, or None unless there is exactly one."""
        appended = self._leader_logs.appended(name)
        found = [record for record in appended if record.offset == seen.offset and text_of(record.value) == seen.value]
        return found[0] if len(found) == 1 else None
