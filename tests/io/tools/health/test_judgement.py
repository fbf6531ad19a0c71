"""The rules of health, for the states that real processes reach only with much effort (`test_outages` has the rest)."""

import json
from random import Random

import pytest

from odradek.core.config.address import Address
from odradek.core.maintenance.compaction.backlog import BEHIND
from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.io.client import Partition, Topic, TopicPartition
from odradek.io.client.admin.cluster import Feature, Quorum, Replica
from odradek.io.tools.health.evidence import (
    BucketState,
    Certificate,
    Disk,
    Evidence,
    Gap,
    NodeEvidence,
    NodeState,
    Observation,
    UnreadableOffsets,
    parse_state,
)
from odradek.io.tools.health.findings import KINDS
from odradek.io.tools.health.judgement import judge
from odradek.io.tools.mirror.status import Standing
from tests.docs.markdown import ROOT
from tests.support.exchanges import booted

NOW = 1_000_000
NOW_MS = 1000 * NOW


def member(node, ago_ms=0, directory=None):
    return Replica(node, bytes([directory or node]) * 16, (), 9, NOW_MS - ago_ms, NOW_MS - ago_ms)


def cluster(*changed, voters=(1, 2, 3), observers=(), isr=(1, 2, 3), **more):
    """Three brokers that do not report on themselves, as those of Apache Kafka."""
    nodes = {node_state.id: node_state for node_state in (*map(node, (1, 2, 3)), *changed)}
    quorum = Quorum(1, 1, 9, tuple(member(voter) if isinstance(voter, int) else voter for voter in voters), observers)
    topics = {"t": Topic("t", b"", False, (Partition(0, 1, (1, 2, 3), isr, 0),), 0)}
    return Evidence(NOW, "id", nodes, quorum, topics=topics)._replace(**more)


def node(number, **more):
    return NodeEvidence(number, Address("127.0.0.1", number), **more)


def reporting(number, **more):
    state = NodeState(number, bytes([number]) * 16, number == 1, None, 1, {}, Disk("/d", 100, 50))
    return node(number, state=state._replace(**more))


HIDDEN = node(9, broker=False, failure="refused")
CASES = {
    "all is well": (cluster(), "healthy"),
    "a voter that no longer fetches": (cluster(voters=(1, 2, member(3, 6000))), "warning quorum-at-risk"),
    "five voters can lose two": (cluster(voters=(1, 2, 3, 4, member(5, 6000))), "healthy"),
    "two voters": (cluster(voters=(1, 2)), "warning quorum-at-risk"),
    "one voter for three machines": (cluster(voters=(1,)), "warning quorum-at-risk"),
    "one voter on the only machine": (cluster(*(reporting(n, machine="m") for n in (1, 2, 3)), voters=(1,)), "healthy"),
    "an observer that is no broker": (cluster(observers=(member(7),)), "warning controller-not-voter"),
    "an observer that has left": (cluster(observers=(member(7, 60_000),)), "healthy"),
    "a voter with a new directory": (
        cluster(voters=(1, 2, member(3, 6000)), observers=(member(3, directory=8),)),
        "warning voter-lost quorum-at-risk",
    ),
    "a controller behind a firewall": (cluster(HIDDEN, voters=(1, 2, 9)), "healthy"),
    "a controller that is down": (cluster(HIDDEN, voters=(1, 2, member(9, 6000))), "warning node-down quorum-at-risk"),
    "a broker that is cut off from the quorum": (cluster(reporting(3, leader=-1)), "warning node-down"),
    "a bucket that works": (cluster(reporting(3, bucket=BucketState(pending=9))), "healthy"),
    "a lost object": (
        cluster(reporting(3, bucket=BucketState(unreadable=[UnreadableOffsets("t", 0, 0, 9, "missing", "a", False)]))),
        "critical bucket-lost",
    ),
    "records that stay on a disk": (
        cluster(reporting(3, bucket=BucketState(unreadable=[UnreadableOffsets("t", 0, 0, 9, "denied", "", True)]))),
        "warning bucket-unconfirmed",
    ),
    "a slow bucket": (cluster(reporting(3, bucket=BucketState(behind_ms=0))), "warning bucket-behind"),
    "a copy of the cluster": (cluster(reporting(3, bucket=BucketState(disputed=True))), "warning bucket-held"),
    "a stranded tier": (cluster(reporting(3, bucket=BucketState(stranded=[("t", 0)]))), "warning bucket-held"),
    "a bucket that is gone": (
        cluster(reporting(3, bucket=BucketState(failing=[("put", "unavailable", "")], behind_ms=9))),
        "warning bucket-failing",
    ),
    "slow compaction": (
        cluster(reporting(3, observations=[Observation(3, BEHIND.name, "is behind", BEHIND.advice)])),
        "warning compaction-behind",
    ),
    "invalid defaults": (cluster(reporting(3, invalid_defaults=["a rule is broken"])), "warning invalid-defaults"),
    "a fenced broker": (cluster(node(3, fenced=True)), "warning node-down"),
    "a replica that is being added": (cluster(isr=(1, 2), adding={TopicPartition("t", 0): (3,)}), "healthy"),
    "too few in sync": (cluster(isr=(1,), isr_min={"t": 2}), "critical partitions-below-min-isr"),
    "an offline directory": (cluster(node(1, disks=[Disk("/d", -1, -1, failed=True)])), "critical disk-failed"),
    "little space": (cluster(node(1, disks=[Disk("/d", 100, 4)])), "warning disk-nearly-full"),
    "space that is not reported": (cluster(node(1, disks=[Disk("/d", -1, -1)])), "healthy"),
    "a young certificate": (cluster(node(1, certificates=[Certificate("L", NOW - 10, NOW + 10)])), "healthy"),
    "an expired one": (cluster(node(1, certificates=[Certificate("L", 0, NOW - 1)])), "critical certificate-expired"),
    "a young certificate of an old issuer": (
        cluster(node(1, certificates=[Certificate("L", NOW - 10, NOW + 10), Certificate("L", 0, NOW + 99, "CN=ca")])),
        "warning certificate-expiring",
    ),
    "an issuer that has expired before its certificate": (
        cluster(node(1, certificates=[Certificate("L", 0, NOW + 10), Certificate("L", 0, NOW - 1, "CN=ca")])),
        "critical certificate-expired",
    ),
    "a damaged key of two listeners": (
        cluster(reporting(3, load_failures=[(listener, "ssl.key.location", "damaged") for listener in "AB"])),
        "warning restart-would-fail",
    ),
    "two releases": (cluster(node(1, release="0.3.0"), node(2, release="0.2.0")), "warning upgrade-unfinished"),
    "a level to raise": (
        cluster(node(1, features=[Feature("metadata.version", 7, 25, 24)])),
        "warning upgrade-unfinished",
    ),
    "a feature that is off": (cluster(node(1, features=[Feature("kraft.version", 0, 1, 0)])), "healthy"),
    "a mirror that is behind": (cluster(mirrors=[Standing(TopicPartition("t", 0), "behind")]), "healthy"),
    "one that stands still": (cluster(mirrors=[Standing(TopicPartition("t", 0), "stopped")]), "warning mirror-stopped"),
    "the quorum is not known": (cluster(quorum=None, gaps=[Gap("the quorum", "denied")]), "unknown"),
    "a part that is not essential": (cluster(gaps=[Gap("disks", "denied", essential=False)]), "healthy"),
}


@pytest.mark.parametrize("case", CASES)
def test_the_judgement_of(case):
    evidence, expected = CASES[case]
    health = judge(evidence)
    assert " ".join([str(health.status), *(finding.kind.name for finding in health.findings)]) == expected
    assert all(finding.text and finding.advice for finding in health.findings)


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.name)
def test_the_manual_has_each_kind_and_its_page(kind):
    page, _, anchor = kind.page.partition("#")
    headings = [line for line in (ROOT / "docs/operating" / page).read_text("utf-8").splitlines() if line[:1] == "#"]

    assert f"| `{kind.name}` | {kind.severity} |" in (ROOT / "docs/operating/health.md").read_text("utf-8")
    assert not anchor or anchor in [line.lstrip("# ").lower().replace(" ", "-") for line in headings]


def test_a_state_with_wrong_fields_is_none_and_never_an_error():
    good = json.loads(bytes(booted()[1].request(DescribeNodeStateRequest()).state)) | {"voters": [[1, "h:1"]]}
    junk, chance = [None, -1, "x", [], [[]], [[None, None, None]], {}, {"a": 1}, float("inf"), float("nan")], Random(1)
    assert parse_state(json.dumps({**good, "later": 1})).voters == {1: Address("h", 1)}

    for _ in range(500):
        found = parse_state(json.dumps({**good, chance.choice(list(good)): chance.choice(junk)}))
        assert found is None or isinstance(found, NodeState)
    assert [parse_state(text) for text in ("", "[]", "1", "[" * 100_000)] == [None] * 4


@pytest.mark.parametrize(
    ("leader", "cause"), [(node(1, failure="timed out"), 1), (reporting(1, stalled=[(TopicPartition("t", 0), 3)]), 3)]
)
def test_a_partition_without_progress_is_critical_and_names_the_node_that_it_waits_for(leader, cause):
    health = judge(cluster(leader))

    assert str(health.status) == "critical"
    assert health.findings[0].text == f"1 partition without progress, waiting for node {cause}: t-0"


def test_two_followers_of_one_machine_do_not_put_the_blame_on_their_leader():
    leader = reporting(1, stalled=[(TopicPartition("t", 0), 3)])
    followers = [reporting(number, stalled_leaders=[1], machine="2") for number in (2, 3)]

    assert judge(cluster(leader, *followers)).findings[0].nodes == [3]


def test_a_leader_from_which_two_nodes_cannot_replicate_is_named_in_place_of_its_followers():
    leader = reporting(1, stalled=[(TopicPartition("t", 0), 3)])
    followers = [reporting(number, stalled_leaders=[1]) for number in (2, 3)]

    assert judge(cluster(leader, *followers)).findings[0].nodes == [1]
    assert judge(cluster(leader, followers[1])).findings[0].nodes == [3]
    shrunk = judge(cluster(reporting(1), *followers, isr=(1,)))
    assert shrunk.findings[0].advice.startswith("Check the network of node 1,")


@pytest.mark.parametrize(
    ("kind", "isr", "advice"),
    [
        ("stalled-leader", (1, 2), "Check the network of node 3: see the finding machine-fault."),
        ("unreachable", (1, 2), "Check the network of node 3: see the finding machine-fault."),
        ("stalled-leader", (1,), "Bring back"),
        ("forced-hand-over", (1, 2), "Bring back"),
    ],
)
def test_a_follower_that_is_blamed_for_its_links_need_not_be_brought_back(kind, isr, advice):
    observer = reporting(1, observations=[Observation(3, kind, "has a fault", "Repair it.")])

    findings = judge(cluster(observer, isr=isr)).findings

    assert next(finding for finding in findings if "under-replicated" in finding.text).advice.startswith(advice)
