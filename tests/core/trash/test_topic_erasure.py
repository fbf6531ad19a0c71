"""Erasing a topic removes its records from the whole node, and no others. Until then its entries have its name."""

from random import Random

import pytest

from odradek.core.effects import Append, Read, Remove, Replace
from odradek.core.events import Stopping
from odradek.core.limits import Limits
from odradek.core.log.commit.fullness import RESERVE
from odradek.core.log.files.marker import MARKER, open_marker
from odradek.core.log.files.trash_names import TOPICS_FILE, EntryOrigin, Reason
from odradek.core.trash import absent_topics
from odradek.core.trash.absent_topics import AbsentTopic
from odradek.core.trash.deletions import Deletion
from odradek.core.trash.old_journals import BLOCK_BYTES
from odradek.core.wire.trash import EmptyTrashRequest
from tests.core.trash.test_losses import after_a_cut, kill, start, state
from tests.support import tiers
from tests.support.exchanges import batch, booted, create, deletion, produce, read_all
from tests.support.lab import START_WALL_MS, Lab
from tests.support.trash import empty, erase_topic, items, reasons, request, restore

SECRET = b"jane@example.org"
MINUTE_MS = 60_000
"""The time within which the manual promises an erasure."""
JOURNALED = Limits(direct_sync_files=0)


def holders(files, content=SECRET):
    return [name for name, data in files.items() if name != RESERVE and content in data]


def listed(target):
    return [(item.summary.topic, item.summary.reason) for item in items(target)]


def restarted(lab, limits=JOURNALED, **config):
    return Lab(lab.files, {name.replace("_", "."): value for name, value in config.items()}, limits).boot()


def with_copies(limits=JOURNALED, **config):
    """Return a node whose topics `t` and `other` have records in their logs and in the journal. The trash has a cut of
    each, the files of a repair of both, and a journal with the records of both."""
    lab, client = booted(limits=limits)
    ids = {}
    for name, value in (("t", SECRET), ("other", b"innocent")):
        ids[name] = create(client, name)
        produce(client, name, batch(value))
        log = f"{ids[name].hex()}-0"
        lab.files[f"{EntryOrigin(START_WALL_MS, Reason.CUT, log, 1, 2).folder}/{1:020}.log"] = bytearray(batch(value))
        lab.files[f"{EntryOrigin(START_WALL_MS, Reason.REPAIR).folder}/{log}/{0:020}.log"] = bytearray(batch(value))
    (journal,) = (name for name in lab.files if name.startswith("journal/"))
    lab.files[f"{EntryOrigin(START_WALL_MS, Reason.REPAIR).folder}/{journal}"] = bytearray(lab.files[journal])
    lab = restarted(lab, limits, **config)
    client = lab.connect()
    produce(client, "t", batch(SECRET))
    assert len(holders(lab.files)) == 5
    return lab, client, ids["t"]


@pytest.mark.parametrize("how", ["request", "expiry", "no trash"])
def test_an_erased_topic_leaves_no_byte_and_other_topics_keep_all_theirs(how):
    lab, client, _ = with_copies(JOURNALED, log_trash_ms={"request": "3600000", "expiry": "5000", "no trash": "0"}[how])
    innocent = holders(lab.files, b"innocent")

    client.request(deletion("t"))
    if how == "request":
        empty(lab, "t")
    lab.sleep(MINUTE_MS)

    assert (holders(lab.files), holders(lab.files, b"innocent")) == ([], innocent)
    assert (sorted(listed(lab)), TOPICS_FILE in lab.files) == ([("", "repair"), ("other", "cut")], False)
    assert lab.node.broker.trash.sizes[Reason.REPAIR] == sum(
        len(data) for name, data in lab.files.items() if "-repair/" in name
    )
    assert read_all(restarted(lab, JOURNALED).connect(), "other") == [b"innocent"]


def test_a_later_topic_with_the_same_name_keeps_its_records_and_its_entries():
    lab, client, _ = with_copies(JOURNALED)
    client.request(deletion("t"))
    segment = f"{create(client, 't').hex()}-0/{0:020}.log"
    produce(client, "t", batch(b"later"))
    lab.files[segment] += b"torn"
    lab = restarted(lab, JOURNALED)

    empty(lab, "t")
    lab.sleep(MINUTE_MS)

    assert (holders(lab.files), read_all(lab.connect(), "t")) == ([], [b"later"])
    assert [reason for name, reason in listed(lab) if name == "t"] == ["tail"]


@pytest.mark.parametrize("erased_before_the_crash", [False, True])
def test_a_damaged_journal_in_the_trash_loses_only_the_erased_records(erased_before_the_crash):
    lab, client = booted(limits=JOURNALED)
    for name in ("t", "other"):
        create(client, name)
    for _ in range(5):
        produce(client, "t", batch(SECRET))
        produce(client, "other", batch(b"innocent"))
    if erased_before_the_crash:
        erase_topic(client, "t")
    (journal,) = (data for name, data in lab.files.items() if name.startswith("journal/"))
    journal[journal.index(SECRET) - 1] ^= 1
    lab.files[MARKER] = bytearray(open_marker("boot"))
    lab = Lab(lab.files, limits=JOURNALED).boot("boot")
    (kept,) = (name for name in lab.files if "-damaged/" in name)

    if not erased_before_the_crash:
        assert kept in holders(lab.files)
        erase_topic(lab.connect(), "t")
    lab.sleep(MINUTE_MS)

    assert (holders(lab.files), lab.files[kept].count(b"innocent")) == ([], 5)


def test_a_request_cannot_erase_a_topic_that_the_metadata_has():
    lab, client, topic_id = with_copies()
    before = holders(lab.files)
    request(lab, EmptyTrashRequest(paths=(topic_id.hex(),)))
    client.request(deletion("t"))
    request(lab, EmptyTrashRequest(paths=(topic_id.hex(),)))
    lab.sleep(MINUTE_MS)
    assert (holders(lab.files), restore(lab, "t").partitions[0].gap) == (before, "")


def test_an_erasure_goes_on_after_a_crash_although_the_metadata_has_forgotten_the_topic():
    limits = Limits(direct_sync_files=0, metadata_snapshot_bytes=1)
    lab, client, topic_id = with_copies(limits)
    client.request(deletion("t"))
    lab.sleep(1)
    before = {name: bytearray(data) for name, data in lab.files.items() if name.startswith("trash/")}
    request(lab, EmptyTrashRequest(topic_ids=(topic_id,)))
    for number in range(30):
        create(client, f"filler-{number}")
    lab.sleep(MINUTE_MS)
    assert not [name for name in holders(lab.files, topic_id) if "snapshot" in name or "checkpoint" in name]
    lab.files |= before  # A power cut has undone all that the trash did.

    lab = restarted(lab, JOURNALED)
    lab.sleep(MINUTE_MS)

    assert holders(lab.files) == []


def test_a_full_disk_only_delays_an_erasure():
    lab, client, _ = with_copies()
    client.request(deletion("t"))
    empty(lab, "t")
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, Replace | Append) else None
    lab.sleep(MINUTE_MS)
    assert any("-repair/journal/" in name for name in holders(lab.files))

    lab.fail = lambda effect: None
    lab.sleep(MINUTE_MS)

    assert (holders(lab.files), lab.halted) == ([], None)


def test_a_failed_read_of_a_journal_in_the_trash_costs_other_topics_nothing():
    lab, client, _ = with_copies()
    innocent, failures = holders(lab.files, b"innocent"), ["EIO"]
    lab.fail = lambda effect: failures.pop() if failures and isinstance(effect, Read) else None
    erase_topic(client, "t")
    lab.sleep(MINUTE_MS)
    assert (failures, holders(lab.files), holders(lab.files, b"innocent")) == ([], [], innocent)


def test_many_erasures_share_a_new_journal_and_a_topic_without_journaled_records_needs_none():
    lab, client = booted(limits=JOURNALED)
    recorder = lab.node.store.committer.recorder
    create(client, "empty")
    erase_topic(client, "empty")
    lab.sleep(MINUTE_MS)
    assert recorder.journal_id == 1

    for _ in range(20):
        create(client, "t")
        produce(client, "t", batch(SECRET))
        erase_topic(client, "t")
        lab.sleep(100)
    lab.sleep(MINUTE_MS)

    assert (recorder.journal_id, holders(lab.files)) == (3, [])


def test_a_broker_that_was_down_erases_the_topic_and_its_lost_records_and_keeps_their_report():
    cluster = after_a_cut(value=SECRET)
    assert "lost" in reasons(cluster)
    kill(cluster, 2)
    request(cluster, deletion("t"))
    empty(cluster, "t")

    start(cluster, 2)

    assert (holders(cluster.files[2]), items(cluster)) == ([], [])
    assert [(loss.topic, loss.file) for loss in state(cluster, 2).losses] == [("t", "")]


def test_the_cache_of_a_tiered_topic_is_erased_too():
    lab, client = tiers.filled(60)
    tiers.read(lab, client, 0)
    assert any(name.startswith("tier-cache/") for name in holders(lab.files, tiers.value(0)))
    erase_topic(client, "t")
    lab.sleep(MINUTE_MS)
    assert holders(lab.files, tiers.value(0)) == []


def forgotten(damage=lambda table: table):
    """Return a node that has the log and the table of a deleted topic, and the metadata of another era."""
    earlier, client = booted()
    topic_id = create(client, "t")
    produce(client, "t", batch(SECRET))
    files = {name: data for name, data in earlier.stop().items() if topic_id.hex() in name}
    table = absent_topics.with_checksum(absent_topics.encode_line(topic_id, AbsentTopic("t", Deletion(7, -1))))
    lab = Lab(files | {TOPICS_FILE: bytearray(damage(table))}).boot()
    lab.sleep(MINUTE_MS)
    return lab


def test_a_deletion_in_another_era_erases_nothing_and_an_operator_can_erase_by_the_name():
    lab = forgotten()
    assert listed(lab) == [("t", "forgotten")]
    empty(lab, "t")
    lab.sleep(MINUTE_MS)
    assert (holders(lab.files), TOPICS_FILE in lab.files) == ([], False)


def test_a_damaged_table_costs_the_name_and_erases_nothing():
    lab = forgotten(lambda table: table.replace(b" 7 ", b" 0 "))
    assert (listed(lab), lab.noted(absent_topics.DAMAGED)) == ([("", "forgotten")], True)


def test_the_table_stays_until_the_removals_are_durable():
    lab, client, _ = with_copies()
    lab.hold = lambda effect: isinstance(effect, Remove) and "-cut-" in effect.file
    erase_topic(client, "t")
    lab.sleep(MINUTE_MS)
    assert TOPICS_FILE in lab.files
    lab.release()
    lab.sleep(MINUTE_MS)
    assert TOPICS_FILE not in lab.files


def test_the_table_is_read_back_and_any_changed_byte_is_noticed():
    rng = Random(1)
    for _ in range(200):
        deletions = [Deletion(rng.randint(-1, 9), rng.choice((-1, rng.getrandbits(45)))) for _ in range(3)]
        topics = {rng.randbytes(16): AbsentTopic("._-a9"[: rng.randrange(6)], deletion) for deletion in deletions}
        data = bytearray(
            absent_topics.with_checksum(b"".join(absent_topics.encode_line(*item) for item in topics.items()))
        )
        assert absent_topics.decode(bytes(data)) == topics
        data[rng.randrange(len(data))] ^= rng.randrange(1, 256)
        assert absent_topics.decode(bytes(data)) is None
        assert absent_topics.decode(absent_topics.with_checksum(rng.randbytes(50))) is None


def old_journal(lab):
    (name,) = (name for name in lab.files if "-repair/journal/" in name)
    return name


def test_a_block_that_stays_unreadable_does_not_keep_the_rest_of_a_journal_from_being_erased():
    lab, _, _ = with_copies()
    journal = old_journal(lab)
    lab.files[journal][:0] = bytes(BLOCK_BYTES)
    lab = restarted(lab)
    lab.fail = lambda effect: "EIO" if isinstance(effect, Read) and (effect.file, effect.at) == (journal, 0) else None

    erase_topic(lab.connect(), "t")
    lab.sleep(MINUTE_MS)

    assert (holders(lab.files), lab.files[journal].count(b"innocent")) == ([], 1)


@pytest.mark.parametrize("slow_effect", [Read, Replace])
def test_a_journal_that_leaves_the_trash_during_its_rewrite_does_not_come_back(slow_effect):
    lab, client, _ = with_copies()
    journal = old_journal(lab)
    lab.hold = lambda effect: isinstance(effect, slow_effect) and effect.file == journal
    erase_topic(client, "t")
    lab.sleep(MINUTE_MS)
    assert lab.held

    request(lab, EmptyTrashRequest(paths=(EntryOrigin(START_WALL_MS, Reason.REPAIR).folder,)))
    lab.release()
    lab.sleep(MINUTE_MS)

    assert (listed(lab), holders(lab.files)) == ([("other", "cut")], [])
    assert {journal, TOPICS_FILE}.isdisjoint(lab.files)


def test_a_stopping_node_leaves_the_rewrite_of_a_journal_to_its_next_start():
    lab, client, _ = with_copies()
    journal = old_journal(lab)
    lab.hold = lambda effect: isinstance(effect, Read | Replace) and effect.file in (journal, MARKER)
    erase_topic(client, "t")
    lab.sleep(MINUTE_MS)
    lab.feed(Stopping())
    lab.release()
    assert (lab.halted, holders(lab.files)) == ("", [journal])

    lab = restarted(lab)
    lab.sleep(MINUTE_MS)

    assert (holders(lab.files), lab.files[journal].count(b"innocent")) == ([], 1)


def test_a_damaged_journal_is_not_kept_if_the_settings_keep_nothing_aside():
    lab, client = booted(limits=JOURNALED)
    create(client, "t")
    for _ in range(5):
        produce(client, "t", batch(SECRET))
    (journal,) = (data for name, data in lab.files.items() if name.startswith("journal/"))
    journal[journal.index(SECRET) - 1] ^= 1
    lab.files[MARKER] = bytearray(open_marker("boot"))

    lab = Lab(lab.files, {"log.set.aside.ms": "0"}, JOURNALED).boot("boot")

    assert (items(lab), read_all(lab.connect(), "t")) == ([], [SECRET] * 5)


def test_the_metadata_remembers_only_the_latest_tiers_that_have_ended(monkeypatch):
    monkeypatch.setattr("odradek.core.controller.state.image.ENDED_TIERS_MAX", 1)
    lab = tiers.tiered_lab()
    for _ in range(2):
        _, client = tiers.filled(10, lab)
        latest = lab.node.broker.topics["t"].id
        erase_topic(client, "t")
    assert [partition.topic_id for partition, _ in lab.node.broker.metadata.image.ended_tiers] == [latest]
