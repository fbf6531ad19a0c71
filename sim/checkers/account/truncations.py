"""This checker verifies that a follower gives up no acknowledged record in silence.

Faults or an operator can leave a partition with a leader that lacks committed records. A follower that still has them
must truncate them to follow that leader. Its copies may be the last ones, so it must first list the loss, and save the
records in a file (`docs/operating/lost-records.md`).

Invariant (LossIsSetAside): when a follower truncates such a record, it has already written the list and the saved copy.
"""

from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.log.files import losses
from odradek.core.replica.follower import Follower
from odradek.sim.checkers.account.accounting import Account
from odradek.sim.checkers.account.evidence import Partition
from odradek.sim.checkers.account.stored import StoredRecord, intact, records_in
from odradek.sim.checkers.excuses import may_be_unable_to_save
from odradek.sim.world import Violation
from odradek.sim.world.host import Host

RULE: Final = "LossIsSetAside"
CHECKED: Final = "lost records that a follower set aside"


class Truncations:
    """This `Watcher` notices when the log of a follower gets shorter."""

    def __init__(self, account: Account) -> None:
        self._account = account
        self._log_ends: dict[str, dict[str, int]] = {}
        """By node and by log, the log end offset after the previous step of the node's current process."""

    def began(self, host: Host) -> None:
        self._log_ends[host.name] = {}

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        evidence = self._account.evidence
        log_ends = self._log_ends[host.name]
        for replica in evidence.marks[host.name].changes.replicas:
            log = replica.log
            truncated = range(log.end, log_ends.get(log.name, 0))
            # A quarantined log is deleted as a whole, because its records cannot be trusted.
            log_ends[log.name] = 0 if log.quarantined else log.end
            if truncated and type(replica) is Follower and (partition := evidence.by_log.get(log.name)):
                self._check(host, partition, truncated)

    def _check(self, host: Host, partition: Partition, truncated: range) -> None:
        """Check the truncated records that were committed, and whose absence from the leader a fault has explained.

        The effects of this step have not reached the disk yet, so the segments still hold these records.
        """
        if may_be_unable_to_save(host, partition.led_since) or partition.log in self._account.evidence.risks.damaged:
            return
        lost = self._account.entries[partition.name].committed & partition.copies.explained.keys()
        lost -= partition.kept_local.keys()  # The operator gave these records up; the manual says to save them.
        for record in sorted(lost & intact(host.disk, partition.log), key=lambda record: record.offset):
            if record.offset not in truncated or record.offset < partition.deletions.start:
                continue
            if not _is_set_aside(host, partition, record):
                topic, index = partition.name
                cause = partition.copies.explained[record][0]
                raise Violation(
                    RULE, f"{host.name} truncates offset {record.offset} of {topic}-{index} unsaved, after {cause}"
                )
            host.world.count(CHECKED)


def _is_set_aside(host: Host, partition: Partition, record: StoredRecord) -> bool:
    """Return whether the node's list of losses covers a record, and names a file that holds it."""
    listed = losses.decode(_content(host, losses.LOSSES_FILE))
    return listed is not None and any(
        (loss.topic, loss.partition) == partition.name
        and loss.first <= record.offset < loss.end
        and record in records_in(_content(host, loss.file))
        for loss in listed.by_number.values()
    )


def _content(host: Host, name: str) -> bytes:
    file = host.disk.files.get(name)
    return bytes(file.cache) if file is not None and file.cache else b""
