"""Which replica leads when none is known to be complete, and the brokers have reported where their logs end."""

from types import SimpleNamespace as Fake

import pytest

from odradek.core.controller.partitions.partitions import ElectionKind, derive_state
from odradek.core.controller.state.image import PartitionImage
from odradek.core.controller.state.log_ends import REPORTED_LOGS_MAX, LogEnds
from odradek.core.types import TopicPartition
from odradek.core.wire.brokers import BrokerHeartbeatRequest, ReportedLogEnd

PARTITION = TopicPartition(bytes(16), 0)
LEADER_EPOCH = 9
BROKER_EPOCH = 100
LEADERLESS = PartitionImage((1, 2, 3), (), -1, LEADER_EPOCH, 0, last_known_elr=(1,))


class Reports:
    """The reports at a controller.  Broker 1 is the last leader; its log ends at offset 50, in epoch 5."""

    def __init__(self):
        brokers = {node: Fake(epoch=BROKER_EPOCH) for node in (1, 2, 3)}
        self.image = Fake(brokers=brokers, partition=lambda _: LEADERLESS, partition_count=2000)
        self.log_ends = LogEnds()
        self.heartbeat(1, ends_at(5, 50))

    def heartbeat(self, node, *logs, broker_epoch=BROKER_EPOCH):
        request = BrokerHeartbeatRequest(broker_id=node, broker_epoch=broker_epoch, log_ends=logs)
        self.log_ends.receive(self.image, request, 0)

    def elected(self, state=LEADERLESS, live=(1, 2, 3), election=ElectionKind.ONLINE):
        def longest(last_leader, others):
            return self.log_ends.longest(self.image, PARTITION, last_leader, others)

        return derive_state(state, state, 2, live, election, (), longest).leader


def ends_at(last_epoch, offset, leader_epoch=LEADER_EPOCH, index=0):
    return ReportedLogEnd(
        partition_index=index, current_leader_epoch=leader_epoch, last_epoch=last_epoch, end_offset=offset
    )


@pytest.fixture
def reports():
    """Broker 2 has reported a longer log than the last leader."""
    reports = Reports()
    reports.heartbeat(2, ends_at(5, 60))
    return reports


@pytest.mark.parametrize(("live", "leader"), [((2, 3), -1), ((1, 3), 1)])
def test_the_partition_waits_for_its_last_leader_and_for_no_other_replica(reports, live, leader):
    assert reports.elected(live=live) == leader


def test_an_eligible_replica_comes_before_a_longer_log(reports):
    assert reports.elected(LEADERLESS._replace(elr=(3,))) == 3


def test_a_replica_that_has_lost_its_log_since_its_report_is_not_elected(reports):
    assert reports.elected(LEADERLESS._replace(catching_up=(2,))) == 1


@pytest.mark.parametrize(("election", "leader"), [(ElectionKind.ONLINE, -1), (ElectionKind.UNCLEAN, 2)])
def test_among_replicas_that_all_catch_up_an_unclean_election_takes_the_longer_log(reports, election, leader):
    undecidable = LEADERLESS._replace(last_known_elr=(1, 2), catching_up=(1, 2, 3), empty=(3,))

    assert reports.elected(undecidable, election=election) == leader


@pytest.mark.parametrize(("broker_epoch", "leader"), [(BROKER_EPOCH, 1), (BROKER_EPOCH - 1, 2)])
def test_only_a_heartbeat_of_the_registered_process_withdraws_a_report(reports, broker_epoch, leader):
    reports.heartbeat(2, broker_epoch=broker_epoch)
    assert reports.elected() == leader


def test_a_last_leader_is_not_judged_by_a_report_from_an_earlier_leader_epoch(reports):
    reports.heartbeat(1)
    reports.heartbeat(1, ends_at(5, 50, LEADER_EPOCH - 1))
    assert reports.elected() == 1


def test_logs_beyond_the_bound_of_a_report_are_ignored(reports):
    others = [ends_at(5, 60, index=index + 1) for index in range(REPORTED_LOGS_MAX)]
    reports.heartbeat(3, *others, ends_at(5, 70))
    assert reports.elected() == 2
