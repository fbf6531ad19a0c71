"""What enters the trash of a node, and when it leaves."""

from random import Random

import pytest

from odradek.core.effects import Append, HardLink, Release, Sync
from odradek.core.errors import ErrorCode
from odradek.core.events import SpaceMeasured
from odradek.core.log.commit.fullness import RESERVE
from odradek.core.log.files.losses import LOSSES_FILE, Loss, LossList
from odradek.core.log.files.trash_names import TRASH_FOLDER, EntryOrigin, Reason, origin_of
from odradek.core.trash.trash import NOT_KEPT
from odradek.core.types import Now
from odradek.core.wire.placement import AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic
from odradek.core.wire.trash import ITEMS_MAX, EmptyTrashRequest
from tests.core.trash.test_losses import kept_offsets, kill, log, one_holder, partition, start, state
from tests.support.exchanges import batch, booted, create, deletion, produce, production, read_all
from tests.support.lab import START_WALL_MS, Lab
from tests.support.trash import empty, items, reasons, request, restore

LOG = f"{'07' * 16}-0"
HOUR_MS = 3_600_000


def in_sync():
    cluster = one_holder()
    for node in (2, 3, 4):
        start(cluster, node)
    assert cluster.run(20_000, lambda: len(partition(cluster).isr) == 3)
    return cluster


def with_entries(*kinds, **config):
    """Return a node that has found 100 bytes in its trash for each of these reasons, the first being the oldest."""
    origins = [EntryOrigin(START_WALL_MS + at, Reason(kind), LOG, 0, 1) for at, kind in enumerate(kinds)]
    files = {f"{origin.folder}/0.log": bytearray(100) for origin in origins}
    return Lab(files, {name.replace("_", "."): value for name, value in config.items()}).boot()


def test_a_cut_of_uncommitted_records_is_kept_and_is_no_loss():
    cluster = in_sync()
    cluster.cut = {(2, 3), (2, 4)}
    cluster.request(2, production("t", batch(b"uncommitted"), acks=1), 9)
    kill(cluster, 2)
    cluster.cut = set()
    start(cluster, 2)
    assert (kept_offsets(cluster, 2, "cut"), log(cluster, 2).end, list(state(cluster, 2).losses)) == ([5], 5, [])


def test_a_damaged_and_a_moved_replica_are_kept():
    cluster = in_sync()
    cluster.labs[3].act(lambda now, out: log(cluster, 3).quarantine("rot", out))
    assert cluster.run(60_000, lambda: not log(cluster, 3).quarantined)
    move = ReassignableTopic(name="t", partitions=(ReassignablePartition(partition_index=0, replicas=(2, 3)),))
    request(cluster, AlterPartitionReassignmentsRequest(topics=(move,)))
    cluster.run(10_000)
    assert kept_offsets(cluster, 3, "damaged") == kept_offsets(cluster, 4, "moved") == [0, 1, 2, 3, 4]
    assert [(item.summary.topic, item.summary.end_offset) for item in items(cluster)] == [("t", 5), ("t", 5)]


def test_a_torn_tail_and_a_leftover_tail_file_are_kept():
    lab, client = booted()
    segment = f"{create(client, 't').hex()}-0/{0:020}.log"
    produce(client, "t", batch(b"whole"))
    lab.files[segment] += b"torn"
    lab.files[f"{segment}.9.0.00000000.tail"] = bytearray(b"left over")
    lab = Lab(lab.files).boot()
    kept = [data for name, data in lab.files.items() if name.startswith(TRASH_FOLDER) or name.endswith(".tail")]
    assert (reasons(lab), sorted(kept)) == (["lost", "tail"], [b"left over", b"torn"])


@pytest.mark.parametrize(("setting", "kept_ms"), [({}, HOUR_MS), ({"log.trash.ms": "0"}, 0)])
def test_a_deleted_topic_is_erased_after_its_time(setting, kept_ms):
    lab, client = booted(config=setting)
    folder = create(client, "t").hex()
    produce(client, "t", batch(b"record"))
    client.request(deletion("t"))
    lab.sleep(max(0, kept_ms - 1))
    assert reasons(lab) == ["deleted"] * bool(kept_ms)
    lab.sleep(65_000)
    assert (items(lab), [name for name in lab.files if folder in name]) == ([], [])


def test_without_hard_links_the_trash_takes_a_leftover_file_where_it_is():
    lab, client = booted()
    segment = f"{create(client, 't').hex()}-0/{0:020}.log"
    produce(client, "t", batch(b"record"))
    lab.files[f"{segment}.9.0.00000000.tail"] = bytearray(b"left over")
    lab = Lab(lab.files)
    lab.fail = lambda effect: "EPERM" if isinstance(effect, HardLink) else None
    lab.boot()
    assert (reasons(lab), lab.halted, lab.noted(NOT_KEPT)) == (["lost"], None, True)


def test_each_reason_has_its_time_and_the_copies_of_a_repair_have_none():
    lab = with_entries("repair", "cut", "moved", log_trash_ms="1000", log_set_aside_ms="10000")
    lab.sleep(5_000)
    assert reasons(lab) == ["repair", "cut"]
    lab.sleep(10_000)
    assert reasons(lab) == ["repair"]


def test_nothing_expires_by_a_clock_that_is_not_trusted():
    lab = with_entries("moved")
    lab.act(lambda now, out: lab.node.broker.trash.expire(Now(now.mono, 2 * now.wall, may_expire=False), out))
    assert reasons(lab) == ["moved"]


def test_the_least_valuable_entries_make_room_first():
    lab = with_entries("lost", "deleted", "cut", "moved", log_trash_bytes="250")
    lab.sleep(1)
    assert reasons(lab) == ["lost", "deleted", "cut"]
    lab.feed(*[SpaceMeasured(total=20_000, usable=950)] * 2)  # The second does not show the freed space yet.
    assert (reasons(lab), lab.node.broker.trash.evicted_bytes) == (["lost", "deleted"], 200)


@pytest.mark.parametrize(("setting", "left"), [({}, ["deleted"]), ({"log_trash_bytes": "-1"}, [])])
def test_an_entry_beyond_half_of_the_disk_stays_unless_a_user_has_set_that_limit(setting, left):
    lab = with_entries("deleted", **setting)
    lab.feed(SpaceMeasured(total=160, usable=60))
    lab.sleep(120_000)
    assert reasons(lab) == left


def test_the_files_of_deleted_topics_are_synced_and_then_released():
    lab, client = booted(config={"durability": "replicated"})
    segment = f"{create(client, 't').hex()}-0/{0:020}.log"
    produce(client, "t", batch(b"record"))
    effects = []
    lab.hold = effects.append
    lab.fail = lambda effect: effects.append(effect) if isinstance(effect, Release) else None
    client.request(deletion("t"))
    lab.sleep(5_000)
    assert [type(effect) for effect in effects if effect.file == segment] == [Sync, Release]


@pytest.mark.parametrize(("stays_full", "left"), [(False, ["repair", "lost"]), (True, ["repair"])])
def test_a_full_disk_takes_lost_records_only_if_the_rest_was_not_enough(stays_full, left):
    lab = with_entries("repair", "lost", "moved")
    lab.fail = lambda effect: (
        "ENOSPC" if stays_full and hasattr(effect, "cumulative") and effect.file == RESERVE else None
    )
    lab.act(lab.node.store.committer.fullness.begin)
    assert reasons(lab) == ["repair", "lost"]
    lab.sleep(30_000)
    assert reasons(lab) == left


def test_the_folders_of_earlier_releases_are_listed_and_other_files_cannot_be_erased():
    losses = LossList()
    losses.by_number[1] = Loss(1, "a-b", 0, 2, 5, START_WALL_MS - 5, "set-aside/1-a-b-0.log", 5, 1)
    foreign = ["damaged/metadata-end", "trash/notes.txt", "trash/1-cut/ä.log"]
    names = ["set-aside/1-a-b-0.log", "damaged/20260101T000000Z/report.jsonl", *foreign]
    lab = Lab({name: bytearray(1) for name in names} | {LOSSES_FILE: bytearray(losses.encode())}).boot()
    shown = [(item.summary.reason, item.summary.topic, item.summary.discarded_ms) for item in items(lab)]
    assert shown == [("repair", "", -1), ("lost", "a-b", START_WALL_MS - 5)]

    request(lab, EmptyTrashRequest(paths=(*(item.id for item in items(lab)), *foreign)))
    assert [name for name in names if name in lab.files] == foreign


def test_a_node_whose_directory_takes_no_writes_refuses_to_empty_its_trash():
    lab = with_entries("moved")
    (item,) = items(lab)
    lab.node.broker.store.committer.refusal = "the node is stopping"
    assert request(lab, EmptyTrashRequest(paths=(item.id,))).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert f"{item.id}/0.log" in lab.files


def test_a_long_list_comes_in_pages_and_expires_whole():
    lab = with_entries(*["moved"] * (ITEMS_MAX + 7), log_trash_ms="30000")
    assert len(items(lab)) == ITEMS_MAX + 7
    lab.sleep(61_000)
    assert items(lab) == []


def test_the_name_of_an_entry_gives_its_origin_back_and_no_other_name_raises():
    rng = Random(1)
    for _ in range(300):
        fields = (rng.getrandbits(45), rng.choice(list(Reason)), LOG, rng.getrandbits(63), rng.getrandbits(63))
        origin = EntryOrigin(*fields[: rng.randint(2, 5)])
        assert origin_of(origin.folder) == origin
        at = rng.randrange(len(origin.folder))
        assert origin_of(origin.folder[:at] + rng.choice("/ ٣\n") + origin.folder[at:]) is None


def test_a_leftover_tail_file_that_cannot_be_linked_stays_where_it_is_until_it_expires():
    lab, client = booted()
    tail = f"{create(client, 't').hex()}-0/{0:020}.log.9.0.00000000.tail"
    produce(client, "t", batch(b"whole"))
    lab = Lab(lab.files | {tail: bytearray(b"left over")}, {"log.set.aside.ms": "10000"})
    lab.fail = lambda effect: "EPERM" if isinstance(effect, HardLink) else None
    lab.boot().sleep(5_000)
    assert (reasons(lab), lab.files[tail]) == (["lost"], b"left over")

    lab.sleep(120_000)

    assert (reasons(lab), tail in lab.files, read_all(lab.connect(), "t")) == ([], False, [b"whole"])


@pytest.mark.parametrize("take_out", [restore, empty])
def test_the_files_of_a_topic_that_leaves_the_trash_at_once_are_not_released(take_out):
    lab, client = booted()
    folder = create(client, "t").hex()
    produce(client, "t", batch(b"record"))
    client.request(deletion("t"))
    take_out(lab, "t")
    released = []
    lab.fail = lambda effect: released.append(effect.file) if isinstance(effect, Release) else None
    lab.sleep(5_000)
    assert [file for file in released if folder in file] == []


def test_the_expiry_of_a_topic_that_a_full_disk_refuses_is_retried_about_once_a_second():
    lab, client = booted(config={"log.trash.ms": "5000"})
    create(client, "t")
    client.request(deletion("t"))
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, Append) else None
    lab.sleep(10_000)
    assert reasons(lab) == ["deleted"]
    assert 2 <= [note.text for note in lab.notes].count("appends undone, the disk is full") <= 10

    lab.fail = lambda effect: None
    lab.sleep(20_000)

    assert (reasons(lab), lab.halted) == ([], None)
