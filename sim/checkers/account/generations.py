"""This module finds the generations of classic groups whose records in `__consumer_offsets` are lost.

A coordinator that loads a log without these records uses the same generation numbers again. The module compares the
disks before and after each fault, as is done for the records of producers. It reports the lost generations to `Owners`,
which checks that a partition has one owner in each generation.

Invariant: a record counts as lost only if faults that struck its own copies, or an operator's act, explain why a new
leader lacks it. That leader's replica must also have been repaired since it was last elected, unless the log is one
whose leader may lack committed records. A record counts at one election only, so it cannot explain a later loss of
the same generation number.
"""

from collections import defaultdict
from collections.abc import Iterable

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.features.groups.stored.schema import GroupKey, read_group, read_key
from odradek.sim.checkers.account.evidence import Evidence, Partition
from odradek.sim.checkers.account.leader_logs import LeaderLog, LeaderLogs
from odradek.sim.checkers.account.stored import Records, StoredRecord, written_from
from odradek.sim.checkers.owners import Owners
from odradek.sim.world.host import Host


class LostGenerations:
    """This `Watcher` examines each new leader of `__consumer_offsets`. `planned` is the evidence for the topics of the
    plan, which follows the metadata from the start."""

    def __init__(self, planned: Evidence, owners: Owners) -> None:
        self.evidence = Evidence(planned.world, (), planned.hosts, planned.marks)
        self.leader_logs = LeaderLogs(self.evidence)
        self.leader_logs.on_election = self.elected
        self._planned = planned
        self._owners = owners
        self._repaired_replicas: set[tuple[str, str]] = set()
        """The node and the log of each replica that was repaired, and has not been elected since."""
        self._lost_earlier: set[StoredRecord] = set()
        """The records that were lost at an earlier election."""
        self._compacted: set[StoredRecord] = set()
        """The records that a replica lacked when its process ended, while it had a later record with the same key."""

    def began(self, host: Host) -> None:
        self.evidence.began(host)
        self.leader_logs.began(host)

    def dies(self, host: Host, power: bool) -> None:
        self.evidence.dies(host, power)
        for partition in self.evidence.partitions.values():
            self.note_compaction(partition, written_from(host.disk, partition.log, 0))

    def note_compaction(self, partition: Partition, on_disk: Records) -> None:
        """Remember the superseded records that a replica no longer has. `on_disk` includes its damaged records."""
        newest = {record.key: record.offset for record in sorted(on_disk, key=lambda record: record.offset)}
        absent = self.leader_logs.appended(partition.name) - on_disk
        self._compacted.update(record for record in absent if record.offset < newest.get(record.key, -1))

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if not self.evidence.partitions and (topic := self._planned.image.topics.get(OFFSETS_TOPIC)):
            settings = self._planned.image.settings(TOPIC_RESOURCE, OFFSETS_TOPIC)
            for index in range(len(topic.partitions)):
                self.evidence.add(Partition((OFFSETS_TOPIC, index), settings), self._planned)
        self.evidence.stepped(host, event, effects)
        self.leader_logs.stepped(host, event, effects)

    def repaired(self, host: Host, log: str) -> None:
        """Record that the operator has repaired a replica, and so lets it lead without its damaged records."""
        self._repaired_replicas.add((host.name, log))

    def elected(self, partition: Partition, log: LeaderLog) -> None:
        """Report the lost generations of each group that is stored in a partition with a new leader."""
        lost = partition.copies.explained.keys() - self._lost_earlier
        was_repaired = (partition.leader, partition.log) in self._repaired_replicas
        self._repaired_replicas.discard((partition.leader, partition.log))
        if not was_repaired and partition.log not in self._planned.risks.incomplete:
            # Damage alone is no reason, because a node that can notice it must quarantine the log. Damaged records
            # that are still inside the log count after its repair; those that were cut off never count.
            self._lost_earlier.update(record for record in lost if record.offset >= log.end_at_election)
            return
        self._lost_earlier |= lost
        compacted = _generations(self._compacted)
        kept = _generations(log.inherited)
        for group, generations in _generations(lost).items():
            self._owners.generations_lost(
                group, kept=max(kept[group], default=0), lost=generations, compacted=compacted[group]
            )


def _generations(records: Iterable[StoredRecord]) -> defaultdict[str, set[int]]:
    """Return, by classic group, the generations that these records of `__consumer_offsets` store."""
    generations: defaultdict[str, set[int]] = defaultdict(set)
    for record in records:
        if record.key and record.value and isinstance(key := read_key(record.key), GroupKey):
            generations[key.group].add(read_group(record.value).generation)
    return generations
