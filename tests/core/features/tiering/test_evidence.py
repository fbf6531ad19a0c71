"""A replica discards records only after it has read them from its own bucket, and health names what it cannot read."""

import pytest

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.features.tiering.key import TIERING
from odradek.core.features.tiering.layout import names
from odradek.sim.world.bucket import Objects
from tests.support.bucket_findings import expire_locally, findings, named
from tests.support.tiers import (
    CHECK_MS,
    GARBAGE_MS,
    TieredCluster,
    fails,
    fill,
    filled,
    log_of,
    restarted,
    stored,
    value,
)


def test_keys_that_may_not_get_keep_the_records_on_the_disk():
    lab, client = filled(30, local_retention_bytes="-1")
    lab.fail = fails(ev.DENIED, ef.GetObject)
    expire_locally(lab, client)
    assert log_of(lab).start == 0
    assert list(TIERING.if_loaded(lab.node.broker).store_requests.health.failing) == ["get"]
    assert [row[2:5] for row in TIERING.if_loaded(lab.node.broker).checks.unreadable()] == [(0, 25, ev.DENIED)]

    lab.fail = fails(None)
    lab.sleep(2 * CHECK_MS)
    assert (log_of(lab).start, findings(lab)) == (25, [])


def test_records_stay_on_the_disk_from_a_lost_index_on():
    lab, client = filled(30, local_retention_bytes="-1")
    index = named(lab, names.INDEX, 10)
    content = lab.objects.pop(index)
    expire_locally(lab, client)
    (finding,) = findings(lab)
    assert (log_of(lab).start, finding.kind.name) == (10, "bucket-unconfirmed")
    assert "t:0 offsets 10 to 14" in finding.text

    lab.objects[index] = content
    lab.sleep(3 * CHECK_MS)
    assert (log_of(lab).start, findings(lab)) == (25, [])


def test_the_janitor_keeps_older_manifests_if_the_newest_is_lost():
    lab, client = filled(12)
    lab.fail = fails(ev.UNAVAILABLE, ef.DeleteObject)
    fill(lab, client, range(12, 30))
    lab.sleep(2 * CHECK_MS)
    del lab.objects[log_of(lab).tier.manifest]
    left = stored(lab)
    lab, _ = restarted(lab)
    lab.sleep(GARBAGE_MS // 10)

    assert any(name.kind == names.MANIFEST for name in left)
    assert stored(lab) == left


def test_followers_keep_what_their_leader_has_uploaded_to_another_bucket():
    cluster = TieredCluster()
    old, followers = cluster.leader, cluster.followers
    cluster.labs[old].objects = elsewhere = Objects()
    cluster.fill(30)
    assert [cluster.log(node).start for node in (old, *followers)] == [25, 0, 0]
    assert [finding.nodes for finding in findings(*(cluster.labs[node] for node in followers))] == [
        [n] for n in followers
    ]

    cluster.kill(old)
    assert cluster.run(60_000, lambda: cluster.leader in followers)
    assert cluster.read(cluster.leader) == list(map(value, range(30)))
    cluster.objects.update(elsewhere)
    cluster.run(3 * CHECK_MS)
    assert [cluster.log(node).start for node in followers] == [25, 25]


@pytest.mark.parametrize("is_elected", [False, True])
def test_a_short_log_is_emptied_only_after_its_records_were_read_from_the_bucket(is_elected):
    cluster = TieredCluster(replicas=2, unclean_leader_election_enable="true")
    old, (short,) = cluster.leader, cluster.followers
    cluster.fill(3)
    cluster.kill(short)
    cluster.fill(30)
    if is_elected:
        cluster.kill(old)
    cluster.up(short).objects = Objects()
    assert cluster.run(400_000, lambda: cluster.state.leader == (short if is_elected else old))
    cluster.run(10 * CHECK_MS)
    assert (cluster.log(short).start, cluster.log(short).end, cluster.leader) == (0, 3, 0 if is_elected else old)
    assert "bucket-unconfirmed" in [finding.kind.name for finding in findings(cluster.labs[short])]

    cluster.labs[short].objects = cluster.objects
    cluster.run(10 * CHECK_MS)
    assert (cluster.log(short).start, cluster.leader) == (30, short if is_elected else old)
    assert cluster.read(short)[:30] == list(map(value, range(30)))


@pytest.mark.parametrize("restarts", [False, True])
def test_a_damaged_log_is_emptied_only_after_its_records_were_read_from_the_bucket(restarts):
    cluster = TieredCluster(replicas=2, local_retention_bytes="2000")
    (node,) = cluster.followers
    cluster.fill(32)
    log = cluster.log(node)
    first, files = log.start, [segment.file for segment in log.segments]
    assert 0 < first < log.tier.end
    cluster.labs[node].objects = Objects()
    cluster.labs[node].act(lambda now, out: log.quarantine("a test has damaged it", out))
    cluster.run(2 * CHECK_MS)
    if restarts:
        cluster.up(node).objects = Objects()
    cluster.run(20 * CHECK_MS)
    assert cluster.log(node).quarantined
    assert set(files) <= set(cluster.labs[node].files)
    kept = [finding for finding in findings(cluster.labs[node]) if finding.kind.name == "bucket-unconfirmed"]
    assert f"t:0 offsets {first} to 29" in kept[0].text

    cluster.labs[node].objects = cluster.objects
    cluster.settle()
    assert cluster.read(node) == list(map(value, range(32)))
