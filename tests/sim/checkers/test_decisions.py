"""What is known of the decisions of a cluster's controllers."""

from types import SimpleNamespace

import pytest

from odradek.core import events as ev
from odradek.core.controller.state.image import Image
from odradek.core.controller.state.records import FeatureLevelRecord, ProducerIdsRecord
from odradek.core.kernel.lifecycle import Stage
from odradek.core.log.commit.stages import CommitterStage
from odradek.core.log.segments.epochs import Epochs
from odradek.core.metadata.waiting import WrittenDecision
from odradek.sim.checkers.refinement.decisions import Decisions, End
from odradek.sim.world import Violation, World


class FakeLog:
    """This class stands in for the metadata log, which the checker also uses as a key."""

    def __init__(self):
        self.end = 0
        self.epochs = Epochs(((1, 0),))


class Deciding:
    """A node that leads the quorum in epoch 1, as `Decisions` sees it.  `first` is what its first snapshot says."""

    def __init__(self, *first):
        self.log = FakeLog()
        self.metadata = SimpleNamespace(
            written_decisions=None,
            applied=0,
            controller=None,
            log=self.log,
            raft=SimpleNamespace(epoch=1),
            image=Image("c"),
        )
        for record in first:
            self.metadata.image.apply(record)
        broker = SimpleNamespace(metadata=self.metadata, config=SimpleNamespace(node_id=1))
        broker.store = SimpleNamespace(committer=SimpleNamespace(stage=CommitterStage.SERVING))
        node = SimpleNamespace(broker=broker, stage=Stage.SERVING, life=SimpleNamespace(incarnation=b"one"))
        self.host = SimpleNamespace(name="n1", node=node, halted=None, hides_cache_loss=False)
        self.decisions = Decisions(World("a seed"), [1])
        self.decisions.began(self.host)
        self.steps()
        self.drafts()

    def steps(self):
        self.decisions.stepped(self.host, ev.Woke(), [])

    def drafts(self, *kept):
        """The draft is made anew."""
        image = self.metadata.image.copy()
        for record in kept:
            image.apply(record)
        self.metadata.controller = SimpleNamespace(image=image)
        self.steps()

    def decides(self, *records):
        """One batch."""
        self.log.end += len(records)
        for record in records:
            self.metadata.controller.image.apply(record)
        self.metadata.written_decisions.append(WrittenDecision(self.log.end, records, ()))
        self.steps()


def block(end):
    return ProducerIdsRecord(broker_id=1, broker_epoch=1, next_producer_id=end)


def test_a_decision_that_the_disk_refused_is_forgotten():
    """The next one, a longer batch, ends behind the place where it did."""
    node = Deciding()
    node.decides(block(1000))
    node.decides(block(2000))
    node.log.end = 1
    node.drafts(block(1000))

    node.decides(FeatureLevelRecord(name="a", feature_level=1), FeatureLevelRecord(name="b", feature_level=1))

    assert list(node.decisions.log) == [(1, 1), (1, 3)]


@pytest.mark.parametrize(("newest_epoch", "judged"), [(1, 1), (2, 0)], ids=["active", "deposed"])
def test_only_the_decisions_of_the_newest_controller_are_judged_by_the_present_logs(newest_epoch, judged):
    """A controller that wakes from a pause decides by old reports, but cannot commit that."""
    node, seen, current = Deciding(), [], []
    node.decisions.on_decision.append(lambda decision, image: seen.append(decision))
    node.decisions.on_current_decision.append(lambda decision, image: current.append(decision))
    node.decisions.epoch = newest_epoch

    node.decides(block(1000))

    assert (len(seen), len(current)) == (1, judged)


def test_what_the_first_snapshot_says_was_so_before_the_first_decision():
    node = Deciding(FeatureLevelRecord(name="a", feature_level=1))
    node.decides(block(1000))
    node.log.end = 0
    node.drafts()

    assert node.decisions.image == node.metadata.image


def test_a_controller_that_decides_on_more_than_its_log_is_found():
    node = Deciding()

    with pytest.raises(Violation, match="decides on other metadata"):
        node.drafts(block(1000))


@pytest.mark.parametrize(("stage", "end"), [(Stage.OPENING, End.STOPPED), (Stage.SERVING, End.DARK)])
def test_a_power_cut_takes_nothing_from_a_stopped_node_before_its_next_process_has_joined(stage, end):
    node = Deciding()
    node.host.halted = ""
    node.decisions.dies(node.host, power=False)
    node.host.halted, node.host.node.stage, node.metadata.written_decisions = None, stage, None
    node.decisions.began(node.host)
    node.steps()

    node.decisions.dies(node.host, power=True)

    assert node.decisions.brokers[1].end is end


@pytest.mark.parametrize(("stage", "end"), [(CommitterStage.SYNCING, End.DARK), (CommitterStage.MARKING, End.STOPPED)])
def test_a_power_cut_takes_nothing_from_a_node_that_writes_the_mark_of_its_stop(stage, end):
    node = Deciding()
    node.host.node.broker.store.committer.stage = stage

    node.decisions.dies(node.host, power=True)

    assert node.decisions.brokers[1].end is end
