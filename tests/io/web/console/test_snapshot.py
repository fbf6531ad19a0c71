"""The figures that need hours of readings, or a broken disk."""

import pytest

from odradek.io.client import Cluster, Partition, Topic, TopicPartition
from odradek.io.client.admin.groups import Group
from odradek.io.client.admin.logs import LogDir, StoredLog, replica_sizes
from odradek.io.client.admin.partitions import Move
from odradek.io.tools.health.evidence import Evidence, NodeEvidence
from odradek.io.tools.health.judgement import judge
from odradek.io.tools.lag.monitor import judged
from odradek.io.tools.lag.reading import Reading
from odradek.io.tools.lag.report import Report
from odradek.io.web.console.agreement import corrected
from odradek.io.web.console.history import History
from odradek.io.web.console.series import DAY_S, POINTS_MAX
from odradek.io.web.console.snapshot import snapshot_of
from odradek.io.web.console.survey import Survey

PLACE = TopicPartition("t", 0)


def taken(history, at, ends, *, free=10**9, isr=(1, 2), moves=None):
    cluster = Cluster("id", 1, {1: None, 2: None}, {"t": Topic("t", b"", False, (Partition(0, 1, (1, 2), isr, 0),), 0)})
    report = Report(Reading(at * 1000, cluster, {}, {}, {PLACE: 0}, ends), {})
    dirs = {1: [LogDir("/data", 0, 10**9, free, {PLACE: StoredLog(100 * ends.get(PLACE, 0), 0, False)})]}
    history.add(report, dirs, replica_sizes(dirs))
    return snapshot_of(report, Survey(None, {}, dirs, moves or {}, {"t": 2}, []), replica_sizes(dirs), history)


def test_after_a_day_it_knows_the_rate_of_yesterday_and_when_the_disk_is_full():
    history, end = History(), 0
    for at in range(300, DAY_S + 3601, 300):
        end += 300 * (7 if at < DAY_S / 2 else 2)
        snapshot = taken(history, at, {PLACE: end}, free=10**9 - 1000 * at)
    assert (history.yesterday(at), snapshot.topics["t"].rate, history.bytes_in.last) == (7, 2, 200)
    assert snapshot.nodes[0].disks[0].full_in_s == pytest.approx(10**6 - at)
    assert len(history.produced.points()) == POINTS_MAX


def test_a_partition_that_returns_is_no_burst():
    history = History()
    assert taken(history, 10, {}).topics["t"].records is None
    assert taken(history, 20, {PLACE: 10**6}).topics["t"].rate == 0


@pytest.mark.parametrize(
    ("state", "trouble"),
    [({}, ""), ({"isr": (1,)}, "below minimum ISR"), ({"isr": (1,), "moves": {PLACE: Move((1, 2), (2,), ())}}, "")],
)
def test_the_trouble_of_a_partition(state, trouble):
    assert taken(History(), 10, {PLACE: 1}, **state).topics["t"].trouble == trouble


def test_a_replica_that_is_being_added_is_no_part_of_the_replication_factor():
    moves = {PLACE: Move((1, 2), (2,), ())}

    assert taken(History(), 10, {PLACE: 1}, isr=(1,), moves=moves).topics["t"].factors == [1]
    assert taken(History(), 10, {PLACE: 1}, isr=(1,)).topics["t"].factors == [2]


def test_a_partition_that_joins_the_lag_of_a_group_is_no_trend():
    history, group = History(), Group(**{**dict.fromkeys(Group._fields, ""), "name": "g", "members": ()})
    ends, report, trends = {PLACE: 100, TopicPartition("t", 1): 10**6}, None, []
    cluster = Cluster("id", 1, {}, {"t": Topic("t", b"", False, (), 0)})
    for at in range(4):
        commits = {PLACE: 10 * at} | ({TopicPartition("t", 1): 0} if at >= 2 else {})
        report = judged(report, Reading(1000 * at, cluster, {"g": group}, {"g": commits}, {}, ends), {})
        history.add(report, {}, {})
        trends.append(history.trend("g"))
    assert trends == [None, -10, None, -10]


def test_a_topic_that_was_created_again_is_no_burst():
    history = History()
    for at, (topic_id, end) in enumerate([(b"old", 1), (b"new", 10**6)], 1):
        cluster = Cluster("id", 1, {}, {"t": Topic("t", topic_id, False, (), 0)})
        history.add(Report(Reading(1000 * at, cluster, {}, {"g": {PLACE: end}}, {}, {PLACE: end}), {}), {}, {})
    assert (history.produced.last, history.consumed.last) == (0, 0)


def test_health_is_believed_over_metadata_that_no_quorum_has_changed():
    stale = taken(History(), 10, {PLACE: 1})
    nodes = {1: NodeEvidence(1, None, failure="connection refused"), 2: NodeEvidence(2, None)}
    health = judge(Evidence(10, nodes=nodes, leaderless=True, topics=stale.report.reading.cluster.topics))

    snapshot = corrected(stale, health)

    assert [(node.id, node.up, node.leaders) for node in snapshot.nodes] == [(1, False, 0), (2, True, 0)]
    assert [(row.leader, row.isr) for row in snapshot.troubled] == [(-1, (2,))]
    assert snapshot.topics["t"].trouble == "without a leader"
