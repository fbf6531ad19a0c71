"""Tiers after the recovery of a quorum from a controller that lacks the last decisions."""

import json
from copy import deepcopy
from pathlib import Path

import pytest

from odradek.core.configs import parse_broker
from odradek.core.features.tiering import adoption, janitor
from odradek.core.features.tiering.feature import TIERING
from odradek.core.offline.quorum import QuorumRecovery
from odradek.core.quorum.identity import id_text
from odradek.core.requests.node_state import _state
from odradek.io.tools.health.evidence import parse_state
from odradek.io.tools.offline.durable import DurableFiles, survey_of
from odradek.sim.world.bucket import Objects
from tests.support.exchanges import batch, creation, production
from tests.support.lab_cluster import settings
from tests.support.tiers import TIERED, TieredCluster, stored, value


def recover(town, files, root):
    """The controller goes on with these files, after `log recover-quorum`."""
    node = town.controller_id
    town.kill(node)
    for name, data in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(data)
    directory = id_text(b"directory of %3d" % node)
    (root / "meta.properties").write_text(f"version=1\nnode.id={node}\ncluster.id=town\ndirectory.id={directory}\n")
    QuorumRecovery(survey_of(root), parse_broker(settings(node, town.roles, False))).apply(DurableFiles(root))
    found = (one for one in root.rglob("*") if one.is_file() and "damaged" not in one.relative_to(root).parts)
    town.files[node] = {one.relative_to(root).as_posix(): bytearray(one.read_bytes()) for one in found}
    town.up(node)


def forgetful(before=20, after=40):
    """A town, and the files that its controller had after the first records."""
    town = TieredCluster(1)
    town.fill(before)
    files = deepcopy(town.files[town.controller_id])
    for _ in range(2):
        town.fill(after // 2)
    return town, files


def scanned(town):
    """Let the janitor look everywhere."""
    town.run(30_000)
    TIERING.if_loaded(town.labs[1].node.broker).janitor._scan_at = 0
    town.run(5_000)


def stranded(town, node=1):
    return parse_state(json.dumps(_state(town.labs[node].node.broker, str))).bucket.stranded


@pytest.mark.parametrize(("before", "restarts"), [(20, True), (20, False), (0, True)])
def test_forgotten_uploads_are_adopted(tmp_path, before, restarts):
    town, files = forgetful(before)
    tier = town.log().tier
    recover(town, files, tmp_path)
    if restarts:
        town.up(1)
    scanned(town)

    assert town.read(1) == list(map(value, range(before + 40)))
    assert town.log().tier._replace(number=tier.number) == tier
    town.fill(20)
    town.up(1)
    scanned(town)
    assert town.log().tier.end > tier.end
    assert town.read(1) == list(map(value, range(before + 60)))


def with_an_uncommitted_upload(
    uploads: list[int], deletions: tuple[int, ...] = ()
) -> tuple[TieredCluster, dict[str, bytearray]]:
    """Return a cluster, and the files of a controller whose last upload, of 10 records, the cluster never committed.
    The cluster has made other uploads in its place, with these numbers of records. After its upload, that controller
    has also deleted the records before each offset in `deletions`."""
    cluster = TieredCluster(1)
    cluster.fill(20)
    common_files, common_objects = deepcopy(cluster.files), dict(cluster.objects)
    cluster.fill(10)
    for offset in deletions:
        cluster.delete_before(offset)
    survivor = deepcopy(cluster.files[cluster.controller_id])
    cluster.files = common_files
    cluster.objects.update(common_objects)
    for node in cluster.files:
        cluster.up(node)
    assert cluster.run(30_000, lambda: cluster.ready and cluster.leader)
    for count in uploads:
        cluster.fill(count)
    scanned(cluster)
    return cluster, survivor


@pytest.mark.parametrize("uploads", [[10], [20], [5, 20]], ids=["same end", "later end", "later number"])
def test_committed_uploads_replace_one_that_only_the_survivor_has(tmp_path: Path, uploads: list[int]) -> None:
    cluster, survivor = with_an_uncommitted_upload(uploads)

    recover(cluster, survivor, tmp_path)
    scanned(cluster)

    assert cluster.read(1) == list(map(value, range(20 + sum(uploads))))


def test_a_committed_upload_is_adopted_if_only_the_survivor_has_emptied_the_tier(tmp_path: Path) -> None:
    cluster, survivor = with_an_uncommitted_upload([30], deletions=(30,))

    recover(cluster, survivor, tmp_path)
    scanned(cluster)

    assert cluster.read(1, 30) == list(map(value, range(30, 50)))


def test_the_last_upload_is_not_adopted_again_if_the_survivor_has_it(tmp_path: Path) -> None:
    cluster, files = forgetful(after=0)

    recover(cluster, files, tmp_path)
    scanned(cluster)

    assert not cluster.labs[1].noted(adoption.ADOPTED)
    assert cluster.read(1) == list(map(value, range(20)))


def test_records_that_were_deleted_from_the_bucket_are_not_adopted(tmp_path):
    town, files = forgetful()
    town.delete_before(35)
    scanned(town)
    recover(town, files, tmp_path)
    scanned(town)

    assert town.log().earliest == 35
    assert town.read(1, 35) == list(map(value, range(35, 60)))


def test_nothing_is_deleted_if_the_bucket_does_not_reach_the_log_until_a_person_asks(tmp_path):
    town, files = forgetful()
    del town.objects[[name for name in stored(town) if name.kind.endswith("log")][-1].text]
    kept, start = set(town.objects), town.log().start
    recover(town, files, tmp_path)
    scanned(town)

    assert kept <= set(town.objects)
    assert (stranded(town), town.labs[1].noted(adoption.STRANDED)) == ([("t", 0)], True)

    assert town.delete_before(start).error_code == 0
    for _ in range(2):  # The objects are garbage once new uploads have used their numbers.
        town.fill(10)
    scanned(town)
    assert (stranded(town), kept & set(town.objects)) == ([], set())
    assert town.read(1, start) == list(map(value, range(start, 80)))


@pytest.mark.parametrize("is_behind", [False, True])
def test_a_follower_keeps_the_records_before_the_start_of_a_stranded_leader_until_they_are_deleted(tmp_path, is_behind):
    town = TieredCluster(2)
    leader, (follower,) = town.leader, town.followers
    town.labs[follower].objects = Objects()  # So it keeps all its records.
    town.fill(10)
    files = deepcopy(town.files[town.controller_id])
    town.fill(10)
    if is_behind:
        town.kill(follower)
    town.fill(20)
    start = town.log(leader).start
    del town.objects[[name for name in stored(town) if name.kind.endswith("log")][-1].text]
    recover(town, files, tmp_path)
    if is_behind:
        town.run(30_000)
        town.up(follower).objects = Objects()
    town.run(30_000)

    assert town.labs[leader].noted(adoption.STRANDED)
    assert (town.log(follower).start, town.log(follower).end) == (0, 20 if is_behind else 40)

    assert town.delete_before(start).error_code == 0
    town.settle()
    assert (town.log(follower).start, town.log(follower).end) == (start, 40)


def test_the_objects_of_a_forgotten_topic_stay(tmp_path):
    town, files = forgetful(0, 0)
    town.request(1, creation("u", **TIERED))
    town.run(2000)
    for offset in range(12):
        town.request(1, production("u", batch(value(offset))), 12)
    scanned(town)
    kept = set(town.objects)
    recover(town, files, tmp_path)
    scanned(town)

    assert kept
    assert kept <= set(town.objects)
    assert town.labs[1].noted(janitor.UNKNOWN)


def test_all_replicas_serve_adopted_records_and_know_their_producer(tmp_path):
    town = TieredCluster(2)
    town.fill(5)
    files = deepcopy(town.files[town.controller_id])
    for offset in range(5, 30):
        data = batch(value(offset), producer_id=7, producer_epoch=0, base_sequence=offset - 5)
        assert town.produce(data).error_code == 0
    town.settle()
    recover(town, files, tmp_path)
    town.run(20_000)

    assert [town.log(node).tier.producer_max for node in (1, 2)] == [7, 7]
    assert town.read(1) == town.read(2) == list(map(value, range(30)))


def test_an_upload_whose_records_an_unclean_election_has_replaced_is_not_adopted(tmp_path):
    cluster = TieredCluster(1)
    cluster.fill(1)
    before_the_upload = deepcopy(cluster.files[cluster.controller_id])
    cluster.fill(40)
    never_committed = dict(cluster.objects)
    cluster.kill(1)
    cluster.kill(cluster.controller_id)
    cluster.files |= {1: {}, cluster.controller_id: before_the_upload}
    cluster.up(cluster.controller_id)
    cluster.up(1)
    assert cluster.run(60_000, lambda: cluster.leader)
    new_values = [value(1000 + number) for number in range(12)]
    for new_value in new_values:
        assert cluster.produce(batch(new_value)).error_code == 0
    cluster.settle()
    cluster.objects.update(never_committed)

    recover(cluster, deepcopy(cluster.files[cluster.controller_id]), tmp_path)
    scanned(cluster)

    assert cluster.read(1) == new_values
    assert cluster.labs[1].noted(adoption.ABANDONED)
