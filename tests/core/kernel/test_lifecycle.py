"""The stages of a node's life, and how it ends."""

from random import Random

import pytest

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.config.values import parse_broker
from odradek.core.kernel.discards import FORGOTTEN
from odradek.core.kernel.lifecycle import Stage
from odradek.core.limits import Limits
from odradek.core.node import Node
from odradek.core.types import Now
from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic
from tests.support.exchanges import batch, booted, create, creation, deletion, produce, read_all
from tests.support.lab import IDENTITY, Lab
from tests.support.lab_cluster import LabCluster


def test_a_node_asks_for_nothing_but_its_directory_when_it_starts():
    node = Node(parse_broker({}), Limits(), Random(1), IDENTITY)
    assert (node.stage, node.deadline) == (Stage.NEW, None)

    effects = node.step(ev.Started(), Now(0, 0))

    assert [type(effect) for effect in effects] == [ef.List]
    assert node.stage is Stage.OPENING


def test_a_node_that_is_stopped_before_it_serves_halts_at_once():
    node = Node(parse_broker({}), Limits(), Random(1), IDENTITY)
    node.step(ev.Started(), Now(0, 0))

    assert node.step(ev.Stopping(), Now(0, 0)) == [ef.Halt("")]
    assert node.deadline is None


def test_a_node_stops_only_when_what_it_was_given_is_durable():
    lab, client = booted()
    create(client, "t", durability="replicated")
    produce(client, "t", batch(b"one"))
    lab.hold = lambda effect: isinstance(effect, ef.Sync)

    lab.feed(ev.Stopping())
    assert lab.halted is None
    lab.hold = lambda effect: False
    lab.release()

    assert lab.halted == ""


def test_a_node_that_stops_does_not_deny_a_topic_whose_creation_it_has_acknowledged():
    lab, client = booted()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(creation("t"))
    lab.feed(ev.Stopping())
    lab.hold = lambda effect: isinstance(effect, ef.Replace)
    lab.release()
    lab.sleep(100)
    assert client.take().topics[0].error_code == 0
    assert lab.halted is None

    client.send(MetadataRequest(topics=(MetadataRequestTopic(name="t"),), allow_auto_topic_creation=False))

    assert client.responses_waiting() == 0
    assert lab.noted("metadata committed while stopping, no more requests are taken")


def test_every_partition_is_led_in_a_new_epoch_after_an_unclean_stop_and_in_the_old_one_after_a_clean_one():
    lab, client = booted()
    create(client, "t")

    clean = Lab(lab.stop()).boot()
    assert clean.node.broker.topics["t"].leaders[0].epoch == 0
    unclean = Lab(clean.files).boot()  # as `clean` left them: it never stopped
    assert unclean.node.broker.topics["t"].leaders[0].epoch == 1


def test_a_killed_node_has_lost_nothing_while_the_system_runs_on() -> None:
    """The page cache outlives the process.  What a power cut took must be reported to the cluster once, by a process
    that registers; later kills lose nothing again."""
    first = Lab().boot("boot 1")

    lives = [Lab(first.files).boot(boot).node.life.logs_intact for boot in ("boot 1", "boot 2", "boot 2", "boot 3", "")]

    assert lives == [True, False, True, False, False]


def test_a_node_that_is_stopped_while_it_waits_for_the_others_has_stopped_cleanly() -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    for node in list(cluster.labs):
        cluster.stop(node)
    assert cluster.run(6_000, lambda: all(lab.halted == "" for lab in cluster.labs.values()))
    for node in list(cluster.labs):
        cluster.kill(node)
    alone = cluster.up(1)
    assert not cluster.run(5_000, lambda: alone.noted("ready"))
    assert alone.node.stage is Stage.JOINING
    cluster.stop(1)
    assert alone.halted == ""
    cluster.kill(1)

    for node in (1, 2, 3):
        cluster.up(node)
    assert cluster.run(10_000, lambda: cluster.ready)

    notes = [note for lab in cluster.labs.values() for note in lab.notes if note.text == "ready"]
    assert [note.fields["clean"] for note in notes] == [True, True, True]


def test_a_node_that_crashed_and_is_stopped_before_it_registers_has_not_stopped_cleanly() -> None:
    """Else it would claim that its logs are whole, and could be elected without what the crash took (specs/Elr.tla)."""
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    for node in list(cluster.labs):
        cluster.kill(node)
    alone = cluster.up(1)
    assert not cluster.run(5_000, lambda: alone.noted("ready"))
    cluster.stop(1)
    assert alone.halted == ""
    cluster.kill(1)

    for node in (1, 2, 3):
        cluster.up(node)
    assert cluster.run(20_000, lambda: cluster.ready)

    notes = [note for lab in cluster.labs.values() for note in lab.notes if note.text == "ready"]
    assert [note.fields["clean"] for note in notes] == [False, False, False]


# Logs without a topic ------------------------------------------------------------------------------------------------


def logs(lab: Lab) -> set[str]:
    """Directories of logs on the disk, but for the metadata's."""
    return {file.split("/")[0] for file in lab.files if file[:31] != "0" * 31 and "-0/" in file}


def test_what_is_left_of_a_topic_that_was_deleted_while_a_node_was_away_goes() -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    request = creation("t")
    request.topics[0].replication_factor = 3
    cluster.request(1, request)
    leader = cluster.labs[1].node.broker.metadata.image.topics["t"].partitions[0].leader
    produce_to = cluster.client(leader)
    produce_to.send(creation("unused"))
    away = next(node for node in cluster.labs if node not in (leader, cluster.controller))
    files = cluster.files[away]
    cluster.run(1_000)
    cluster.kill(away)
    files[f"{cluster.labs[leader].node.broker.topics['t'].id.hex()}-0/{0:020d}.log"] = bytearray()
    cluster.request(leader, deletion("t"))

    lab = cluster.up(away)

    assert cluster.run(20_000, lambda: lab.node.broker.ready)
    assert cluster.run(120_000, lambda: not logs(lab))


@pytest.mark.parametrize("clean", [True, False])
def test_the_log_of_an_unknown_topic_is_left_unchanged(clean: bool) -> None:
    lab, client = booted()
    create(client, "t")
    produce(client, "t", batch(b"a"))
    files = lab.stop() if clean else lab.files
    (known,) = logs(lab)
    for file in [file for file in files if file.startswith(known)]:
        files[file.replace(known, f"{'ab' * 16}-0")] = files[file][:]

    again = Lab(files).boot()
    again.sleep(120_000)

    assert logs(again) == {known, f"{'ab' * 16}-0"}
    assert again.noted(FORGOTTEN)


@pytest.mark.parametrize("clean", [True, False])
def test_a_node_that_finds_no_room_when_it_starts_waits_for_some(clean):
    lab, client = booted()
    create(client, "t")
    produce(client, "t", batch(b"a"))
    again = Lab(files=lab.stop() if clean else lab.files)
    again.fail = lambda effect: "ENOSPC" if isinstance(effect, ef.Append) else None

    again.feed(ev.Started())
    again.sleep(10_000)

    assert again.node.stage is Stage.JOINING
    assert sum(note.text == "quorum role" for note in again.notes) < 100, "it runs again, but not all the time"
    again.fail = lambda effect: None
    again.sleep(6_000)
    assert again.node.broker.ready
    assert read_all(again.connect(), "t") == [b"a"]
