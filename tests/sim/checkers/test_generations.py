"""A group may repeat a generation only if the record of that very generation is lost."""

from types import SimpleNamespace as Fake

import pytest

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.features.groups.stored.schema import GroupMetadataValue, group_record
from odradek.sim.checkers.account.copies import Cause
from odradek.sim.checkers.account.evidence import Evidence, Partition
from odradek.sim.checkers.account.generations import LostGenerations
from odradek.sim.checkers.account.leader_logs import LeaderLog
from odradek.sim.checkers.account.stored import StoredRecord
from odradek.sim.checkers.owners import Owners
from odradek.sim.world import Violation, World


def stored(generation, group="g"):
    """Return the record of a generation. Its offset is the number of the generation."""
    value = GroupMetadataValue(protocol_type="consumer", generation=generation, protocol=None, leader=None, members=())
    return StoredRecord(generation, 1000, *group_record(group, value))


class Group:
    """This is a group in which the member "a" has owned a partition in the generations 1 and 2."""

    def __init__(self, repaired_on="n1"):
        world = World("1")
        self.owners = Owners(world, beyond=True)
        self.partition = Partition((OFFSETS_TOPIC, 0), {})
        self.watcher = LostGenerations(Evidence(world, (), {}, {}), self.owners)
        self.watcher.leader_logs.by_partition[self.partition.name].append(Fake(appended=[stored(1), stored(2)]))
        self.partition.leader = "n1"
        if repaired_on is not None:
            self.watcher.repaired(Fake(name=repaired_on), self.partition.log)
        self.assign(1, "a")
        self.assign(2, "a")

    def assign(self, generation, member):
        self.owners.given("g", generation, member, [("t", 0)], self.owners.incarnations.get("g", 0))

    def elect(self, lost, kept=()):
        self.partition.copies.give_up(lost, Cause(1, "damage", "n1"))
        self.watcher.elected(self.partition, LeaderLog(elected_at=2, end_at_election=3, inherited=frozenset(kept)))

    def assert_has_owner(self, generation):
        with pytest.raises(Violation, match=r"^NoDoubleOwnership"):
            self.assign(generation, "another member")


def test_a_lost_generation_may_get_one_new_owner():
    group = Group()
    group.elect(lost=[stored(2)], kept=[stored(1)])

    group.assign(2, "b")
    group.assert_has_owner(2)


def test_a_generation_that_survives_keeps_its_owner():
    group = Group()
    group.elect(lost=[stored(2)], kept=[stored(1)])

    group.assert_has_owner(1)


@pytest.mark.parametrize(
    "lost",
    [[], [stored(1)], [stored(2)], [stored(3)], [stored(1, "other"), stored(2, "other")]],
    ids=["nothing", "only the older", "only the newer", "one that no member saw", "those of another group"],
)
def test_a_group_must_not_begin_again_unless_each_of_its_generations_is_lost(lost):
    group = Group()
    group.elect(lost)

    group.assert_has_owner(1)


def test_a_superseded_generation_may_have_been_compacted_before_the_loss():
    group = Group()
    group.watcher.note_compaction(group.partition, frozenset({stored(2)}))
    group.elect(lost=[stored(2)])

    group.assign(1, "b")


@pytest.mark.parametrize("on_disk", [[], [stored(1), stored(2)], [stored(2, "other")]])
def test_a_generation_is_compacted_only_if_a_later_record_of_its_group_has_replaced_it(on_disk):
    group = Group()
    group.watcher.note_compaction(group.partition, frozenset(on_disk))
    group.elect(lost=[stored(2)])

    group.assert_has_owner(1)


@pytest.mark.parametrize("repaired_on", [None, "n2"])
def test_damage_without_a_repair_of_the_new_leader_lets_no_generation_repeat(repaired_on):
    group = Group(repaired_on)
    group.elect(lost=[stored(1), stored(2)])

    group.assert_has_owner(1)


def test_a_repair_explains_nothing_after_the_next_election_of_its_replica():
    group = Group()
    group.elect(lost=[], kept=[stored(1), stored(2)])
    group.elect(lost=[stored(1), stored(2)])

    group.assert_has_owner(1)


def test_a_loss_counts_at_one_election_only():
    group = Group()
    group.elect(lost=[stored(1), stored(2)])
    group.assign(1, "b")
    group.elect(lost=[])

    group.assert_has_owner(1)
