"""Fetch by a replica: what it may read, what it proves by that, and when it is answered."""

from typing import Any

import pytest

from odradek.core.base.client_notes import NoteKind
from odradek.core.base.machine import Out
from odradek.core.controller.state.image import PartitionImage, RegisteredBroker
from odradek.core.effects import Read
from odradek.core.errors import ErrorCode
from odradek.core.replica.leader import Leader
from odradek.core.requests.fetch.views import READ_COMMITTED
from odradek.core.types import NodeId, Now
from odradek.core.wire.fetch import FetchRequest, ReplicaState
from odradek.core.wire.plain_fetch import PLAIN_VERSION
from tests.support.exchanges import (
    TS,
    alter,
    batch,
    booted,
    create,
    fetched,
    fetching,
    listing,
    produce,
    values,
)
from tests.support.lab import Client
from tests.support.noted import noted
from tests.support.tailing import transact

ME, OTHER = NodeId(0), NodeId(1)
EPOCH = 40


class Pair:
    """A node that leads a topic of two replicas, a client, and the other broker's connection."""

    def __init__(self, *isr: NodeId) -> None:
        self.lab, self.client = booted()
        self.topic_id = create(self.client, "t")
        self.leader: Leader = self.lab.node.broker.leader_of("t", 0)
        self.lab.node.broker.metadata.image.brokers[OTHER] = RegisteredBroker(
            OTHER, EPOCH, b"", (), (), None, False, False, ()
        )
        self.replica: Client = self.lab.connect()
        self.partition_epoch = 0
        self.isr(*(isr or (ME, OTHER)))

    def isr(self, *isr: NodeId) -> None:
        self.partition_epoch += 1
        state = PartitionImage((ME, OTHER), isr, ME, self.leader.epoch, self.partition_epoch)
        self.leader.apply_metadata(state, self.now, Out())

    def had_an_unclean_election(self) -> None:
        partitions = self.lab.node.broker.metadata.image.topics["t"].partitions
        partitions[0] = partitions[0]._replace(unclean_epoch=0)

    def in_metadata(self, elr: tuple[NodeId, ...]) -> None:
        """The image has the last change of the ISR, with these eligible replicas."""
        partitions = self.lab.node.broker.metadata.image.topics["t"].partitions
        partitions[0] = partitions[0]._replace(partition_epoch=self.partition_epoch, elr=elr)

    def lead_anew(self) -> None:
        """An election finds the same leader."""
        old, broker = self.leader, self.lab.node.broker
        state = PartitionImage((ME, OTHER), (ME, OTHER), ME, old.epoch + 1, self.partition_epoch)
        new = broker.replicas.assign(old.partition, old.name, old.log, state, self.now, Out())
        assert isinstance(new, Leader)
        self.leader = broker.topics["t"].leaders[0] = new

    @property
    def now(self) -> Now:
        return Now(self.lab.mono, self.lab.wall)

    def asking(self, offset: int, node: int = OTHER, epoch: int = EPOCH, **more: Any) -> FetchRequest:
        more.setdefault("current_leader_epoch", self.leader.epoch)
        more.setdefault("log_start_offset", 0)
        body = fetching("", (0, offset), topic_id=self.topic_id, **more)
        body.replica_state = ReplicaState(replica_id=node, replica_epoch=epoch)
        return body

    def fetch(self, offset: int, **more: Any) -> Any:
        return fetched(self.replica.request(self.asking(offset, **more)))


def test_a_search_by_time_that_began_too_early_does_not_say_that_there_is_nothing() -> None:
    pair = Pair()
    produce(pair.client, "t", batch(b"a"), acks=1)
    pair.fetch(1)
    produce(pair.client, "t", batch(b"b", ts=TS + 5), acks=1)
    pair.lead_anew()
    pair.lab.hold = lambda effect: isinstance(effect, Read)
    pair.client.send(listing("t", TS + 1), 11)
    assert pair.lab.held, "it reads the file"
    pair.fetch(2)
    assert pair.leader.high_watermark == 2
    pair.lab.hold = lambda effect: False
    pair.lab.release()

    (told,) = pair.client.take().topics[0].partitions
    assert told.error_code == ErrorCode.OFFSET_NOT_AVAILABLE


def test_in_a_session_quiet_partitions_are_not_looked_at_and_news_of_the_high_watermark_comes() -> None:
    pair = Pair()
    first = pair.replica.request(pair.asking(0, session=(0, 0)))
    session = pair.lab.node.broker.replica_sessions._by_use[first.session_id]
    assert (len(session.dirty), len(pair.lab.node.broker.fetch_sessions)) == (0, 0)
    produce(pair.client, "t", batch(b"a"), acks=1)
    epoch = iter(range(1, 9))

    def go_on(*wanted: tuple[int, int]) -> Any:
        body = pair.asking(0, session=(first.session_id, next(epoch)))
        body.topics = pair.asking(wanted[0][1]).topics if wanted else ()
        return pair.replica.request(body)

    assert values(fetched(go_on())) == [b"a"]
    assert fetched(go_on((0, 1))).high_watermark == 1
    assert go_on().responses == ()
    assert len(session.dirty) == 0


@pytest.mark.parametrize("isolation", [0, READ_COMMITTED])
def test_a_follower_reads_uncommitted_records_and_open_transactions_at_any_isolation_level(isolation: int) -> None:
    pair = Pair()
    session_id = pair.replica.request(pair.asking(0, session=(0, 0), isolation=isolation)).session_id
    produce(pair.client, "t", batch(b"uncommitted"), acks=1)
    assert values(pair.fetch(0, session=(session_id, 1), isolation=isolation)) == [b"uncommitted"]

    pair.replica.send(pair.asking(1, session=(session_id, 2), isolation=isolation, wait_ms=500))
    transact(pair.lab, pair.leader)
    assert values(fetched(pair.replica.take())) == [b"v"]

    pair.replica.send(pair.asking(2, session=(session_id, 3), isolation=isolation, wait_ms=500))
    produce(pair.client, "t", batch(b"after the open transaction"), acks=1)
    pair.replica.take()
    assert pair.leader.log.last_stable_offset(pair.leader.high_watermark) == 1
    assert values(pair.fetch(2, session=(session_id, 4), isolation=isolation)) == [b"after the open transaction"]


def test_a_fetch_that_waits_gives_way_to_the_next_one_of_its_session() -> None:
    pair = Pair()
    first = pair.replica.request(pair.asking(0, session=(0, 0)))
    for epoch in (1, 2):
        body = pair.asking(0, session=(first.session_id, epoch), wait_ms=500)
        body.topics = ()
        pair.replica.send(body)
        assert pair.replica.responses_waiting() == epoch - 1
    assert pair.replica.take().responses == ()
    assert pair.replica.responses_waiting() == 0


def test_a_partition_that_is_named_again_is_told_the_high_watermark_again() -> None:
    pair = Pair()
    first = pair.replica.request(pair.asking(0, session=(0, 0)))
    assert fetched(first).high_watermark == 0
    again = pair.replica.request(pair.asking(0, session=(first.session_id, 1)))
    assert fetched(again).high_watermark == 0


def test_a_fetch_that_is_overtaken_while_it_reads_does_not_answer_for_the_next_one() -> None:
    pair = Pair(ME)
    produce(pair.client, "t", batch(b"a"))
    session_id = pair.replica.request(pair.asking(0, session=(0, 0))).session_id
    pair.lab.sleep(5000)  # The record must now be checked again before it is sent.
    pair.lab.hold = lambda effect: isinstance(effect, Read)
    pair.replica.send(pair.asking(0, session=(session_id, 1)))
    assert pair.lab.held, "it reads the file"
    pair.replica.send(pair.asking(1, session=(session_id, 2), wait_ms=500))
    pair.lab.hold = lambda effect: False
    pair.lab.release()
    pair.lab.sleep(500)

    pair.replica.take()
    assert fetched(pair.replica.take()).high_watermark == 1


def test_the_high_watermark_does_not_wait_for_a_follower_that_a_snapshot_has_fenced() -> None:
    pair = Pair()
    produce(pair.client, "t", batch(b"a"), acks=1)
    pair.leader.followers.epoch_start_offset = 1  # The follower is close behind, but may not join the ISR yet.
    pair.fetch(0)
    pair.isr(ME)
    assert pair.leader.high_watermark == 0
    brokers = pair.lab.node.broker.metadata.image.brokers
    brokers[OTHER] = brokers[OTHER]._replace(fenced=True)

    pair.lab.node.life.replaced(pair.now, Out())

    assert pair.leader.high_watermark == 1


def test_a_throttled_replica_gets_no_more_than_its_share_until_it_is_in_sync() -> None:
    pair = Pair(ME)
    alter(pair.client, 2, "t", leader_replication_throttled_replicas="0:0")
    alter(pair.client, 4, "0", leader_replication_throttled_rate="100")
    for value in (b"a" * 1000, b"b"):
        produce(pair.client, "t", batch(value), acks=1)
    assert values(pair.fetch(0, part_bytes=1000)) == [b"a" * 1000]
    assert values(pair.fetch(1)) == []
    pair.lab.sleep(9_000)
    assert values(pair.fetch(1)) == []
    pair.isr(ME, OTHER)
    assert values(pair.fetch(1)) == [b"b"], "who is in sync is not held up"
    pair.isr(ME)
    pair.lab.sleep(2_000)
    assert values(pair.fetch(1)) == [b"b"]


def test_a_throttle_is_noted_only_when_it_holds_back_a_replica_that_lags() -> None:
    pair = Pair(ME)
    alter(pair.client, 2, "t", leader_replication_throttled_replicas="0:0")
    alter(pair.client, 4, "0", leader_replication_throttled_rate="100")
    produce(pair.client, "t", batch(b"a" * 1000), acks=1)
    pair.fetch(0)
    assert noted(pair.client) == []

    produce(pair.client, "t", batch(b"b"), acks=1)
    pair.isr(ME)
    assert values(pair.fetch(1)) == []

    (note,) = noted(pair.client, NoteKind.REPLICA_THROTTLED)
    assert (note.topic, note.partition, note.reason) == ("t", 0, "leader.replication.throttled.rate")
    assert note.numbers == {"replica": OTHER, "rate": 100}


def test_throttled_replicas_are_only_those_that_are_named() -> None:
    pair = Pair(ME)
    alter(pair.client, 2, "t", leader_replication_throttled_replicas="0:7,1:0")
    assert pair.leader.throttle is None
    alter(pair.client, 2, "t", leader_replication_throttled_replicas="*")
    assert pair.leader.throttle is pair.lab.node.broker.replicas.leader_throttle
    alter(pair.client, 2, "t", leader_replication_throttled_replicas=None)
    assert pair.leader.throttle is None


def test_a_replica_that_has_lost_its_log_is_refused_while_an_isr_with_it_is_requested() -> None:
    pair = Pair(ME)
    produce(pair.client, "t", batch(b"a"))
    pair.leader.followers.propose((ME, OTHER), pair.now.mono)
    lost = pair.asking(0, part_bytes=0)
    assert fetched(pair.replica.request(lost)).error_code == ErrorCode.REPLICA_NOT_AVAILABLE
    pair.isr(ME)
    pair.in_metadata(elr=())
    assert fetched(pair.replica.request(lost)).error_code == ErrorCode.NONE


def test_a_replica_that_has_lost_its_log_is_refused_while_it_may_be_an_eligible_leader() -> None:
    pair = Pair(ME)
    produce(pair.client, "t", batch(b"a"))
    lost = pair.asking(0, part_bytes=0)
    assert fetched(pair.replica.request(lost)).error_code == ErrorCode.REPLICA_NOT_AVAILABLE, "the ELR is not known yet"
    pair.in_metadata(elr=(OTHER,))
    assert fetched(pair.replica.request(lost)).error_code == ErrorCode.REPLICA_NOT_AVAILABLE
    pair.in_metadata(elr=())
    assert fetched(pair.replica.request(lost)).error_code == ErrorCode.NONE


def test_after_an_unclean_election_an_empty_replica_that_begins_after_the_leader_is_sent_back() -> None:
    pair = Pair(ME)
    pair.had_an_unclean_election()
    pair.in_metadata(elr=())
    produce(pair.client, "t", batch(b"a", b"b"))

    response = pair.fetch(2, log_start_offset=2)

    assert (response.error_code, response.log_start_offset) == (ErrorCode.OFFSET_OUT_OF_RANGE, 0)
    assert not pair.leader.followers.in_maximal_isr(OTHER)


def test_without_an_unclean_election_an_empty_replica_keeps_its_later_start() -> None:
    pair = Pair(ME)
    pair.in_metadata(elr=())
    produce(pair.client, "t", batch(b"a", b"b"))

    assert pair.fetch(2, log_start_offset=2).error_code == ErrorCode.NONE
    assert pair.leader.followers.by_node[OTHER].end == 2


@pytest.mark.parametrize(("isr", "elr"), [((ME, OTHER), ()), ((ME,), (OTHER,))])
def test_an_empty_replica_that_may_be_elected_keeps_its_later_start(isr, elr) -> None:
    pair = Pair(*isr)
    pair.had_an_unclean_election()
    pair.in_metadata(elr)
    produce(pair.client, "t", batch(b"a", b"b"), acks=1)

    assert pair.fetch(2, log_start_offset=2).error_code == ErrorCode.NONE


def test_an_empty_replica_with_a_later_start_waits_until_the_leader_knows_the_elr() -> None:
    pair = Pair(ME)
    pair.had_an_unclean_election()
    produce(pair.client, "t", batch(b"a", b"b"))

    assert pair.fetch(2, log_start_offset=2).error_code == ErrorCode.REPLICA_NOT_AVAILABLE
    assert not pair.leader.followers.in_maximal_isr(OTHER)


def isr_is_requested_with_the_follower(pair: Pair) -> bool:
    return OTHER in pair.leader.followers.proposed_isr


def after_a_report_of_damage() -> tuple[Pair, Client]:
    """The leader has one record, and its follower has reported a damaged log on a second connection."""
    pair = Pair(ME)
    produce(pair.client, "t", batch(b"a"))
    pair.in_metadata(elr=())
    newer = pair.lab.connect()
    assert fetched(newer.request(pair.asking(0, part_bytes=0))).error_code == ErrorCode.NONE
    return pair, newer


@pytest.mark.parametrize("session", [(0, 0), (0, -1)], ids=["new session", "no session"])
def test_a_fetch_that_a_report_of_damage_has_overtaken_does_not_count(session: tuple[int, int]) -> None:
    pair, newer = after_a_report_of_damage()

    pair.replica.send(pair.asking(1, last_fetched_epoch=0, session=session))

    assert (pair.replica.is_closed, newer.is_closed) == (True, False)
    assert pair.leader.followers.by_node[OTHER].end == 0
    assert not isr_is_requested_with_the_follower(pair)


@pytest.mark.parametrize("reconnects", [False, True])
def test_a_follower_that_has_copied_its_log_again_joins_the_isr(reconnects: bool) -> None:
    pair, newer = after_a_report_of_damage()
    follower = pair.lab.connect() if reconnects else newer

    assert values(fetched(follower.request(pair.asking(0)))) == [b"a"]
    follower.request(pair.asking(1, last_fetched_epoch=0))

    assert isr_is_requested_with_the_follower(pair)


@pytest.mark.parametrize("offset", [0, 9], ids=["newer fetch counts", "newer fetch diverges"])
def test_the_fast_path_counts_no_fetch_of_an_older_connection(offset: int) -> None:
    pair = Pair()
    for value in (b"a", b"b"):
        produce(pair.client, "t", batch(value), acks=1)
    settings = {"last_fetched_epoch": 0, "wait_ms": 500}
    pair.replica.send(pair.asking(1, session=(0, 0), **settings), PLAIN_VERSION)
    session_id = pair.replica.take().session_id
    assert pair.lab.node.broker.replica_sessions._by_use[session_id].tail_fetch is not None
    pair.lab.connect().request(pair.asking(offset, last_fetched_epoch=0))

    pair.replica.send(pair.asking(2, session=(session_id, 1), **settings), PLAIN_VERSION)

    assert pair.replica.is_closed
    assert pair.leader.followers.by_node[OTHER].end < 2


def test_a_fetch_that_waited_on_an_older_connection_does_not_count_again() -> None:
    pair = Pair()
    produce(pair.client, "t", batch(b"a"), acks=1)
    pair.replica.send(pair.asking(1, last_fetched_epoch=0, session=(0, 0), wait_ms=500))
    assert not pair.replica.responses_waiting()
    pair.lab.connect().request(pair.asking(0, part_bytes=0))

    produce(pair.client, "t", batch(b"b"), acks=1)
    pair.lab.sleep(500)

    assert pair.replica.responses_waiting()
    assert pair.leader.followers.by_node[OTHER].end == 0


@pytest.mark.parametrize("mistake", [{"epoch": EPOCH - 1}, {"epoch": -1}, {"current_leader_epoch": 7}])
def test_a_refused_fetch_on_a_newer_connection_does_not_displace_the_follower(mistake: dict[str, int]) -> None:
    pair = Pair()
    produce(pair.client, "t", batch(b"a"), acks=1)
    pair.fetch(0)
    assert fetched(pair.lab.connect().request(pair.asking(0, **mistake))).error_code

    assert pair.fetch(1, last_fetched_epoch=0).high_watermark == 1


def test_a_follower_that_a_client_has_imitated_is_served_when_it_connects_again() -> None:
    pair = Pair()
    produce(pair.client, "t", batch(b"a"), acks=1)
    pair.lab.connect().request(pair.asking(0))
    pair.replica.send(pair.asking(1, last_fetched_epoch=0))
    assert pair.replica.is_closed

    pair.replica = pair.lab.connect()

    assert pair.fetch(1, last_fetched_epoch=0).high_watermark == 1
