"""What the bucket says of its cluster."""

from odradek.core import effects as ef
from odradek.core.controller.state.records import RemoveTopicRecord
from odradek.core.events import DENIED, UNAVAILABLE
from tests.support.backups import ROUND_MS, WITH_BACKUP, lost, names, saved
from tests.support.compacting import keyed
from tests.support.exchanges import commit, create, creation, deletion, find, produced, production
from tests.support.lab_cluster import LabCluster
from tests.support.tiers import STORE, fill, filled, tiered_lab


def lab_with_backup(**more):
    lab = tiered_lab(WITH_BACKUP | more)
    lab.sleep(3 * ROUND_MS)
    return lab


def test_topics_groups_and_ends_are_backed_up_with_their_age():
    lab, client = filled(12, lab_with_backup(**{"log.retention.hours": "9"}))
    create(client, "plain", 2)
    fill(lab, client, range(3), "plain")
    find(client, "g")
    assert commit(client, "g", "t", 4) == commit(client, "g", "plain", 2) == 0
    lab.sleep(2 * ROUND_MS)
    cluster = lost(lab.objects)
    manifest = cluster.manifest(with_groups=True)

    assert manifest.topics["plain"].configs == {"retention.ms": str(9 * 3_600_000)}
    assert manifest.topics["t"].configs["retention.ms"] == "-1"
    assert {at: offset.offset for at, offset in manifest.groups["g"].items()} == {("t", 0): 4, ("plain", 0): 2}
    assert [log[:4] for log in cluster.logs("t")] == [("tiered", 0, 10, 12)]
    assert [(log.new_start, log.end) for log in cluster.logs("plain")] == [(3, 3), (0, 0)]
    assert lab.wall - ROUND_MS <= cluster.at == cluster.groups_at


def test_a_restore_gives_offsets_to_their_own_topic_if_the_metadata_is_newer_than_their_copy():
    lab, client = filled(12, lab_with_backup())
    find(client, "g")
    assert commit(client, "g", "t", 4) == 0
    lab.sleep(2 * ROUND_MS)
    cluster = lost(lab.objects)
    image = cluster.image
    image.apply(RemoveTopicRecord(topic_id=image.topics["t"].topic_id, trashed_at=1))
    (deleted,) = image.trash.values()

    for record in deleted._replace(topic_id=b"a new topic's id").records():
        image.apply(record)
    assert cluster.manifest(with_groups=True).groups == {}

    for record in deleted._replace(name="old").records():
        image.apply(record)
    assert list(cluster.manifest(with_groups=True).groups["g"]) == [("old", 0)]


def test_an_idle_cluster_keeps_one_backup_and_renews_only_its_age():
    lab = lab_with_backup()
    before = names(lab.objects, "cluster")
    lab.sleep(10 * ROUND_MS)

    assert (len(before), names(lab.objects, "cluster"), len(lab.objects)) == (1, before, 4)
    assert lost(lab.objects).at >= lab.wall - ROUND_MS


def test_segments_stay_while_the_newest_backup_names_them():
    lab, client = filled(30, lab_with_backup())
    lab.sleep(2 * ROUND_MS)
    before = saved(lab.objects)
    lab.fail = lambda effect: (
        UNAVAILABLE if isinstance(effect, ef.PutObject) and "/description/" in effect.name else None
    )
    client.send(deletion("t"))
    lab.sleep(100 * ROUND_MS)
    assert saved(lab.objects) == before != ""

    lab.fail = lambda effect: None
    lab.sleep(5 * ROUND_MS)
    assert [name for name in lab.objects if "/description/" not in name] == []


def test_a_store_that_refuses_deletes_still_gets_new_backups():
    lab = lab_with_backup()
    lab.fail = lambda effect: DENIED if isinstance(effect, ef.DeleteObject | ef.ListObjects) else None
    create(lab.connect(), "new")
    lab.sleep(2 * ROUND_MS)

    assert list(lost(lab.objects).image.topics) == ["new"]


def test_with_interval_0_nothing_is_backed_up():
    lab, _ = filled(12, lab_with_backup(**{"remote.storage.description.interval.ms": "0"}))

    assert lab.objects
    assert [name for name in lab.objects if "/description/" in name] == names(lab.objects, "era")


def test_other_brokers_take_over_and_clear_away_what_the_first_one_left():
    cluster = LabCluster(own=dict.fromkeys((1, 2, 3), STORE | WITH_BACKUP))
    assert cluster.run(20_000, lambda: cluster.ready)
    request = creation("t", cleanup_policy="compact")
    request.topics[0].replication_factor = 3
    cluster.request(1, request)

    def write(word):
        cluster.run(15_000)
        leader = next(node for node, lab in cluster.labs.items() if lab.node.broker.local_leader("t", 0))
        assert produced(cluster.request(leader, production("t", bytes(keyed(word))), 12)).error_code == 0
        cluster.run(4 * ROUND_MS)
        return leader

    leader = write("a=1")
    cluster.kill(leader)
    write("b=2")
    assert saved(cluster.objects) == "0:a=1 1:b=2"
    assert len(names(cluster.objects, "copy")) == 1

    cluster.up(leader)
    cluster.run(15_000)
    cluster.kill(1)
    cluster.run(15_000)
    cluster.request(2, deletion("t"))
    cluster.run(4 * ROUND_MS)
    assert (lost(cluster.objects).image.topics, names(cluster.objects, "log")) == ({}, [])
    assert len(names(cluster.objects, "cluster")) == 1
