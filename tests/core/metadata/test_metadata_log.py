"""The metadata log: decisions survive, snapshots bound it, and a replay gives the same state."""

from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state.records import encode
from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.log.files.marker import MARKER
from odradek.core.metadata.metadata_log import METADATA_LOG as LOG
from odradek.core.metadata.snapshots import encoding, snapshot_id_of
from odradek.core.raft.election_store import ELECTION_FILE
from odradek.core.wire.configs import (
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsRequestAlterableConfig,
    IncrementalAlterConfigsRequestAlterConfigsResource,
)
from tests.support.exchanges import (
    TOPIC,
    alter,
    batch,
    booted,
    create,
    creation,
    deletion,
    init_producer,
    produce,
    read_all,
)
from tests.support.lab import Client, Lab
from tests.support.lab_cluster import LabCluster


@pytest.fixture
def small(monkeypatch: pytest.MonkeyPatch) -> None:
    """Snapshots after a few decisions."""
    monkeypatch.setattr("tests.support.lab.Limits", partial(Limits, metadata_snapshot_bytes=1500))


def image(lab: Lab) -> list[bytes]:
    """The image, without what changes in each run of a broker: its registration and leader epochs."""
    kept = []
    for record in lab.node.broker.metadata.image.records():
        if type(record).__name__ in ("RegisterBrokerRecord", "RegisterBroker"):
            continue
        kept.append(encode(record))
    return kept


def busy(client: Client, count: int = 40) -> None:
    create(client, "t", 3)
    for number in range(count):
        assert alter(client, TOPIC, "t", retention_ms=str(1000 + number)).error_code == 0


def metadata_files(lab: Lab) -> list[str]:
    return [name for name in lab.files if name.startswith(LOG)]


def snapshots(lab: Lab) -> list[str]:
    return [name for name in lab.files if snapshot_id_of(name) is not None]


def takes_snapshot(effect: ef.Effect) -> bool:
    return isinstance(effect, ef.Replace) and snapshot_id_of(effect.file) is not None


def is_quorum_file(effect: ef.Effect) -> bool:
    return isinstance(effect, ef.Append) and effect.file.startswith(LOG)


# Replay --------------------------------------------------------------------------------------------------------------


def test_the_image_after_a_clean_restart_is_the_one_before() -> None:
    lab, client = booted()
    busy(client, 5)
    create(client, "gone")
    client.request(deletion("gone"))
    init_producer(client)
    before = image(lab)
    assert image(Lab(files=lab.stop()).boot()) == before


def test_after_a_kill_only_epochs_differ() -> None:
    lab, client = booted()
    busy(client, 5)
    again = Lab(files=lab.files).boot()
    assert again.node.broker.topics.keys() == lab.node.broker.topics.keys()
    assert {p.leader_epoch for p in again.node.broker.metadata.image.topics["t"].partitions} == {1}
    assert image(Lab(files=again.stop()).boot()) == image(again)


def test_settings_are_not_in_force_before_they_are_committed() -> None:
    lab, client = booted()
    create(client, "t")
    other = lab.connect()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(creation("new"))
    assert "new" not in lab.node.broker.topics
    lab.release()
    assert "new" in lab.node.broker.topics
    assert other.responses_waiting() == 0


# Snapshots -----------------------------------------------------------------------------------------------------------


def test_a_snapshot_is_taken_and_the_log_before_it_goes(small: None) -> None:
    lab, client = booted()
    busy(client)
    lab.sleep(1000)
    assert lab.noted("metadata snapshot")
    assert len(snapshots(lab)) == 1
    assert lab.node.broker.metadata.log.start > 0
    assert sum(len(lab.files[name]) for name in metadata_files(lab)) < 6000


@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize("count", [1, 17, 18, 19, 20, 21, 40])
def test_the_image_survives_wherever_the_snapshot_was(small: None, clean: bool, count: int) -> None:
    lab, client = booted()
    busy(client, count)
    produce(client, "t", batch(b"a"))
    again = Lab(files=lab.stop() if clean else lab.files).boot()
    settings = again.node.broker.metadata.image.settings(TOPIC, "t")
    assert settings["retention.ms"] == str(1000 + count - 1)
    assert read_all(again.connect(), "t") == [b"a"]
    if clean:
        assert image(again) == image(lab)


def test_a_kill_while_the_snapshot_is_being_stored_loses_nothing(small: None) -> None:
    lab, client = booted()
    lab.hold = takes_snapshot
    busy(client)
    again = Lab(files=lab.files).boot()
    assert again.node.broker.metadata.image.settings(TOPIC, "t")["retention.ms"] == "1039"


def test_a_snapshot_that_finds_no_room_is_tried_again_later(small: None) -> None:
    lab, client = booted()
    lab.fail = lambda effect: "ENOSPC" if takes_snapshot(effect) else None
    busy(client, 20)
    assert lab.noted("metadata snapshot not stored, the disk is full")
    assert (lab.halted, snapshots(lab)) == (None, [])
    lab.fail = lambda effect: None
    for number in range(20):
        alter(client, TOPIC, "t", retention_ms=str(number + 1))
    assert lab.node.broker.metadata.log.start > 0


def test_a_snapshot_that_cannot_be_written_ends_the_directory(small: None) -> None:
    lab, client = booted()
    create(client, "t")
    lab.fail = lambda effect: "EIO" if takes_snapshot(effect) else None
    for number in range(30):
        if lab.halted is not None:
            break
        client.send(_alteration(number))
    assert lab.halted


def _alteration(number: int) -> Any:
    config = IncrementalAlterConfigsRequestAlterableConfig(
        name="retention.ms", config_operation=0, value=str(1000 + number)
    )
    resource = IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=TOPIC, resource_name="t", configs=(config,)
    )
    return IncrementalAlterConfigsRequest(resources=(resource,))


@pytest.mark.parametrize("damage", ["flip", "cut", "empty"])
def test_a_damaged_snapshot_halts_the_node_rather_than_guess(small: None, damage: str) -> None:
    lab, client = booted()
    busy(client)
    lab.sleep(1000)
    files = lab.stop()
    (name,) = snapshots(lab)
    data = files[name]
    if damage == "flip":
        data[-3] ^= 4
    elif damage == "cut":
        del data[10:]
    else:
        del data[:]
    again = Lab(files=files)
    again.feed(ev.Started())
    assert again.halted
    assert not again.node.broker.ready


# Full disks ----------------------------------------------------------------------------------------------------------


def test_decisions_that_found_no_room_never_happened_and_the_next_ones_do(small: None) -> None:
    lab, client = booted()
    busy(client, 25)
    lab.fail = lambda effect: "ENOSPC" if is_quorum_file(effect) else None
    assert alter(client, TOPIC, "t", retention_ms="5").error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert client.request(creation("new")).topics[0].error_code == ErrorCode.KAFKA_STORAGE_ERROR
    lab.fail = lambda effect: None
    assert lab.node.broker.metadata.image.settings(TOPIC, "t")["retention.ms"] == "1024"
    assert alter(client, TOPIC, "t", retention_ms="6").error_code == 0
    again = Lab(files=lab.stop()).boot()
    assert image(again) == image(lab)


def test_a_decision_before_the_one_that_found_no_room_is_kept_and_published() -> None:
    lab, client = booted()
    other = lab.connect()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(creation("kept"))
    lab.fail = lambda effect: "ENOSPC" if is_quorum_file(effect) else None
    other.send(creation("lost"))
    lab.fail = lambda effect: None
    assert other.take().topics[0].error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert client.responses_waiting() == 0
    lab.hold = lambda effect: False
    lab.release()
    assert client.take().topics[0].error_code == 0
    assert lab.node.broker.topics.keys() == {"kept"}
    lab.sleep(10_000)
    assert produce(client, "kept", batch(b"a")).error_code == 0
    assert Lab(files=lab.stop()).boot().node.broker.topics.keys() == {"kept"}


def test_metadata_that_cannot_be_read_halts_the_node() -> None:
    lab, client = booted()
    create(client, "t")
    again = Lab(files=lab.stop())
    again.fail = lambda effect: "EIO" if isinstance(effect, ef.Read) and effect.file.startswith(LOG) else None
    again.feed(ev.Started())
    assert again.halted


# Several nodes -------------------------------------------------------------------------------------------------------


def stores(file: Callable[[str], Any]) -> Callable[[ef.Effect], str | None]:
    """The disk has no room for such a file."""
    return lambda effect: "ENOSPC" if isinstance(effect, ef.Replace) and file(effect.file) else None


def test_a_voter_that_cannot_store_its_vote_gives_none_until_the_disk_has_room(small: None) -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    cluster.kill(cluster.controller)
    for lab in cluster.labs.values():
        lab.fail = stores(lambda file: file == ELECTION_FILE)
    assert not cluster.run(10_000, lambda: cluster.controller)
    assert {lab.halted for lab in cluster.labs.values()} == {None}
    for lab in cluster.labs.values():
        lab.fail = lambda effect: None
    assert cluster.run(20_000, lambda: cluster.controller)


def test_a_vote_that_cannot_be_stored_ends_the_directory() -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    cluster.kill(cluster.controller)
    for lab in cluster.labs.values():
        lab.fail = lambda effect: "EIO" if isinstance(effect, ef.Replace) else None
    assert cluster.run(
        10_000, lambda: any("data directory failed" in (lab.halted or "") for lab in cluster.labs.values())
    )


def test_a_fetched_snapshot_that_finds_no_room_is_fetched_again(small: None) -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    late = next(node for node in cluster.labs if node != cluster.controller)
    cluster.kill(late)
    for number in range(20):
        assert cluster.request(cluster.controller, creation(f"t{number}")).topics[0].error_code == 0
    lab = cluster.up(late)
    lab.fail = stores(snapshot_id_of)
    assert not cluster.run(5_000, lambda: lab.noted("ready"))
    assert lab.noted("fetched snapshot not installed")
    lab.fail = lambda effect: None
    assert cluster.run(20_000, lambda: len(lab.node.broker.metadata.image.topics) == 20)


# A node that stops keeps its log as the clean-shutdown marker says ---------------------------------------------------


def writes_marker(effect: ef.Effect) -> bool:
    return isinstance(effect, ef.Replace) and effect.file == MARKER


def stops_meanwhile(cluster: LabCluster, node: int, then: Callable[[], Any]) -> None:
    """Ask a node to stop; `then` happens while its marker is being written.  Another process begins on its files."""
    lab = cluster.labs[node]
    lab.hold = writes_marker
    cluster.stop(node)
    assert cluster.run(10_000, lambda: lab.held)
    then()
    lab.release()
    assert lab.halted == ""
    cluster.kill(node)
    cluster.up(node)


def test_a_log_that_is_disowned_while_the_node_stops_is_cut_by_the_next_process() -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    old = cluster.controller
    others = [node for node in cluster.labs if node != old]
    cluster.cut |= {pair for other in others for pair in ((old, other), (other, old))}
    cluster.disconnect(old)
    cluster.client(old).send(creation("uncommitted"))
    log = cluster.labs[old].node.broker.metadata.log
    assert cluster.run(10_000, lambda: any(cluster.labs[other].node.broker.metadata.controller for other in others))
    assert log.end > cluster.labs[old].node.broker.metadata.raft.high_watermark

    def heal() -> None:
        cluster.cut.clear()
        cluster.run(3_000)

    stops_meanwhile(cluster, old, heal)

    assert cluster.run(20_000, lambda: cluster.ready)


def test_a_snapshot_that_comes_while_the_node_stops_is_taken_up_by_the_next_process(small: None) -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    late = next(node for node in cluster.labs if node != cluster.controller)
    cluster.kill(late)
    for number in range(20):
        assert cluster.request(cluster.controller, creation(f"t{number}")).topics[0].error_code == 0
    lab = cluster.up(late)
    lab.hold = takes_snapshot
    assert cluster.run(10_000, lambda: lab.held)
    snapshot, lab.held = lab.held, []

    stops_meanwhile(cluster, late, lambda: lab.feed(*snapshot))

    assert cluster.run(20_000, lambda: len(cluster.labs[late].node.broker.metadata.image.topics) == 20)


def test_a_snapshot_that_was_fetched_twice_is_taken_up_once(small: None) -> None:
    """Seed 7430018 of three nodes: the leader changed while the first was being written."""
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    late = next(node for node in cluster.labs if node != cluster.controller)
    cluster.kill(late)
    for number in range(20):
        assert cluster.request(cluster.controller, creation(f"t{number}")).topics[0].error_code == 0
    lab = cluster.up(late)
    lab.hold = takes_snapshot
    assert cluster.run(10_000, lambda: lab.held)
    (stored,), lab.held, lab.hold = lab.held, [], lambda effect: False

    lab.feed(stored, stored)

    assert cluster.run(20_000, lambda: len(lab.node.broker.metadata.image.topics) == 20)


def test_a_node_that_restarts_often_still_takes_snapshots(small: None) -> None:
    lab, _ = booted()
    taken = 0
    for _ in range(20):
        lab = Lab(files=lab.stop()).boot()
        taken += bool(lab.noted("metadata snapshot"))

    assert lab.node.broker.metadata.log.start > 0
    assert taken < 10, "a start alone is no reason for a snapshot"


def test_a_snapshot_that_becomes_durable_while_the_node_stops_removes_no_part_of_the_log(small: None) -> None:
    lab, client = booted()
    lab.hold = lambda effect: takes_snapshot(effect) or writes_marker(effect)
    busy(client)
    lab.feed(ev.Stopping())
    before = metadata_files(lab)
    assert len(lab.held) == 2

    lab.release()

    assert (lab.halted, set(before) - set(lab.files)) == ("", set())
    assert image(Lab(files=lab.files).boot()) == image(lab)


def test_a_snapshot_whose_encoding_ends_while_the_node_stops_is_not_stored(
    small: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("odradek.core.metadata.metadata_log.SMALL_IMAGE", 0)
    lab, client = booted()

    def slow_encoding(*arguments: Any) -> Any:
        while not lab.held:
            yield 10**9
        return (yield from encoding(*arguments))

    monkeypatch.setattr("odradek.core.metadata.metadata_log.encoding", slow_encoding)
    lab.gives_turns = False
    lab.hold = writes_marker
    create(client, "t", 40)
    assert lab.node.broker.scheduler.lanes
    lab.feed(ev.Stopping())
    lab.sleep(100)
    lab.release()

    assert (lab.halted, snapshots(lab)) == ("", [])
    monkeypatch.undo()
    assert len(Lab(files=lab.files).boot().node.broker.topics["t"].leaders) == 40


def test_a_metadata_log_that_has_lost_durable_bytes_halts_the_node_and_no_segment_changes() -> None:
    lab, client = booted()
    create(client, "t")
    produce(client, "t", batch(b"a"))
    files = lab.stop()
    (segment,) = (name for name in metadata_files(lab) if name.endswith(".log"))
    del files[segment][100:]
    before = {name: bytes(data) for name, data in files.items() if name.endswith(".log")}

    again = Lab(files=files)
    again.feed(ev.Started())

    assert again.halted
    assert {name: files[name] for name in before} == before
