"""A step after which somebody waits for ever is found at once."""

from types import SimpleNamespace

import pytest

from odradek.sim.checkers.standstill import ROUNDS_MAX, Standstill, check_resolved
from odradek.sim.world import Violation

LOG = "t-0"


def node(last_epoch, followed_in=7):
    """Its log ends at 10, and it follows."""
    log = SimpleNamespace(end=10, latest_epoch=last_epoch)
    replica = SimpleNamespace(log=log, name="t", epoch=followed_in)
    return SimpleNamespace(broker=SimpleNamespace(replicas=SimpleNamespace(by_log={LOG: replica})))


def test_a_follower_that_cuts_nothing_off_again_and_again_is_found():
    standstill = Standstill()
    standstill._cut("n1", node(5), LOG, 12)
    standstill._cut("n1", node(3), LOG, 10)
    standstill._cut("n1", node(3, followed_in=8), LOG, 10)

    with pytest.raises(Violation, match=r"^TruncationTerminates"):
        standstill._cut("n1", node(3, followed_in=8), LOG, 10)


def test_a_follower_that_is_cut_to_one_place_for_ever_is_found_though_it_gets_records_between():
    standstill = Standstill()
    for _ in range(ROUNDS_MAX):
        standstill._cut("n1", node(3), LOG, 12)

    with pytest.raises(Violation, match=r"^TruncationTerminates"):
        standstill._cut("n1", node(3), LOG, 12)


@pytest.mark.parametrize(("newest", "found"), [(8, False), (7, True)])
def test_a_follower_that_gives_up_though_there_is_no_newer_epoch_is_found(newest, found):
    standstill = Standstill()
    topic = SimpleNamespace(name="t", partitions=[SimpleNamespace(leader_epoch=newest)])
    standstill.image = SimpleNamespace(topics_by_id={b"t": topic})
    follower = SimpleNamespace(
        epoch=7, partition=SimpleNamespace(topic_id=b"t", partition=0), log=SimpleNamespace(quarantined="")
    )

    if found:
        with pytest.raises(Violation, match=r"^FencedByNewerEpoch"):
            standstill._fenced("n1", follower)
    else:
        standstill._fenced("n1", follower)


def waits_for(**third):
    """A leader whose ISR has 5 records and whose high watermark is 4; a third replica has 4."""
    known = {"epoch": 30, "fenced": False, "in_controlled_shutdown": False} | third
    ends = [SimpleNamespace(node=2, end=5, broker_epoch=20), SimpleNamespace(node=3, end=4, broker_epoch=30)]
    followers = SimpleNamespace(proposed_isr=(), by_node={end.node: end for end in ends})
    leader = SimpleNamespace(
        followers=followers,
        isr=(1, 2),
        min_isr=2,
        replicas=(1, 2, 3),
        high_watermark=4,
        name="t",
        log=SimpleNamespace(name=LOG, acked_end=6),
    )
    image = SimpleNamespace(brokers={3: SimpleNamespace(**known)})
    return SimpleNamespace(broker=SimpleNamespace(metadata=SimpleNamespace(image=image))), leader


def test_a_leader_may_wait_for_who_is_about_to_join():
    check_resolved(*waits_for())


@pytest.mark.parametrize("why", [{"fenced": True}, {"in_controlled_shutdown": True}, {"epoch": 31}])
def test_a_leader_that_waits_for_who_may_not_join_is_found(why):
    with pytest.raises(Violation, match=r"^WriteResolved"):
        check_resolved(*waits_for(**why))
