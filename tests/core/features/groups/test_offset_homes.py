"""A shard shows each offset under the present name of its topic, whenever it fails over or its log rejects records."""

from random import Random

import pytest

from odradek.core.controller.state.image import Image
from odradek.core.controller.state.records import EraseTopicRecord, RemoveTopicRecord, TopicRecord
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.context.cluster_view import ClusterView
from odradek.core.features.groups.shard.shard import ERASE_RETRY_MS, Shard
from odradek.core.features.groups.stored.memory_budget import GroupMemory
from odradek.core.features.groups.stored.offset_deletion import trash_name
from odradek.core.limits import Limits
from odradek.core.types import NO_TOPIC_ID

NAMES = ("t", "u")
GROUPS = ("g", "h")
PARTITIONS = (0, 1, 2)


class Model:
    """This class changes topics and offsets at random, and keeps the offsets by (group, topic id, partition)."""

    def __init__(self, make_lab, seed):
        self.rng = Random(seed)
        self.offsets = {}
        self.image = Image("")
        lab = self.lab = make_lab(Limits(shard_work_per_step=self.rng.choice((2, 5, 100))), batch_bytes_max=300)
        view = ClusterView(self.image)
        lab.new_shard = lambda: Shard(0, lab.config, lab.limits, self.rng, GroupMemory(1 << 30), 0, view)
        lab.fail_over()

    def change_topic(self):
        name, shard, now = self.rng.choice(NAMES), self.lab.shard, self.lab.now
        if name in self.image.topics:
            topic_id = self.image.topics[name].topic_id
            self.image.apply(RemoveTopicRecord(topic_id=topic_id, trashed_at=self.rng.choice((-1, 1, 1, 1))))
            shard.topic_deleted(name, now, topic_id)
            return
        topic_id = self.rng.choice([*self.image.trash, self.rng.randbytes(16)])
        is_erased = topic_id in self.image.trash and self.rng.random() < 0.2
        self.image.apply(
            EraseTopicRecord(topic_id=topic_id) if is_erased else TopicRecord(name=name, topic_id=topic_id)
        )
        shard.trash_changed(topic_id, now)

    def change_offset(self):
        group, name, partition = (self.rng.choice(choices) for choices in (GROUPS, NAMES, PARTITIONS))
        if name not in self.image.topics:
            return
        key, offset = (group, self.image.topics[name].topic_id, partition), self.rng.randrange(10**6)
        if self.rng.random() < 0.2:
            self.lab.refusing = None
            self.lab.delete_offsets({name: (partition,)}, group)
            self.offsets.pop(key, None)
        elif self.lab.commit_code({(name, partition): offset}, group=group) == ErrorCode.NONE:
            self.offsets[key] = offset

    def work(self):
        self.lab.wait(self.rng.choice((0, 1, 3)))

    def refuse(self):
        self.lab.refusing = ErrorCode.NOT_ENOUGH_REPLICAS

    def fail_over(self):
        """The next coordinator gets only some of the records that this one writes last."""
        replicated = len(self.lab.log)
        self.work()
        del self.lab.log[self.rng.randint(replicated, len(self.lab.log)) :]
        self.lab.fail_over()

    def expected(self, group, names):
        return {
            (names[topic_id], partition): offset
            for (owner, topic_id, partition), offset in self.offsets.items()
            if owner == group and topic_id in names
        }

    def play(self, *actions):
        for _ in range(150):
            self.rng.choice((self.change_topic, self.change_offset, self.change_offset, self.work, *actions))()
            names = {topic.topic_id: topic.name for topic in self.image.topics.values()}
            for group in GROUPS:
                fetched = self.lab.offsets(dict.fromkeys(NAMES, PARTITIONS), group)
                shown = {where: offset for where, offset in fetched.items() if offset >= 0}
                assert shown == self.lab.offsets(group=group) == self.expected(group, names)

    def check_stored(self):
        self.lab.wait(3 * ERASE_RETRY_MS)
        names = {topic.topic_id: topic.name for topic in self.image.topics.values()}
        names |= {topic_id: trash_name(topic_id) for topic_id in self.image.trash}
        for group in GROUPS:
            stored = self.lab.shard.stored_groups.offsets_of(group)
            assert {where: value.offset for where, value in stored.items()} == self.expected(group, names)
        assert not self.lab.shard.misplaced_offsets.groups


@pytest.mark.parametrize("seed", range(20))
def test_offsets_follow_their_topics_through_fail_overs_and_rejected_records(make_lab, seed):
    model = Model(make_lab, seed)

    model.play(model.refuse, model.fail_over)

    model.check_stored()


@pytest.mark.parametrize("seed", range(20))
def test_offsets_that_are_stored_without_ids_get_them_at_the_load_and_follow_their_topics(make_lab, seed, monkeypatch):
    model = Model(make_lab, seed)
    for name in NAMES:
        model.image.apply(TopicRecord(name=name, topic_id=model.rng.randbytes(16)))
    with monkeypatch.context() as patch:
        patch.setattr(ClusterView, "id_to_store", lambda view, name: NO_TOPIC_ID)
        for _ in range(20):
            model.change_offset()
    assert {value[:2] for _, value in model.lab.log if value} == {b"\0\3"}  # The last version without a topic id.

    model.lab.fail_over()
    model.check_stored()

    model.play(model.refuse, model.fail_over)
    model.check_stored()
