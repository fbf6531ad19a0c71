"""The removal of objects."""

from random import Random

from odradek.core import effects as ef
from odradek.core.events import UNAVAILABLE
from tests.support import trash
from tests.support.exchanges import (
    deletion,
)
from tests.support.tiers import (
    CHECK_MS,
    GARBAGE_MS,
    fill,
    filled,
    read_from,
    restarted,
    stored,
    tiered_lab,
    value,
)


def test_the_objects_of_a_deleted_topic_stay_for_as_long_as_it_can_be_restored():
    config = {"log.trash.ms": "200000"}
    lab, client = filled(30, tiered_lab(config))
    client.request(deletion("t"))
    lab, client = restarted(lab, config=config)
    lab.sleep(100_000)

    assert trash.restore(lab, "t").error_code == 0
    lab.sleep(300_000)
    assert read_from(lab, client, 0) == list(map(value, range(30)))

    client.request(deletion("t"))
    lab.sleep(GARBAGE_MS)
    assert [name for name in lab.objects if "/logs/" in name] == []


def test_retention_in_the_bucket_waits_after_a_jump_of_the_clock():
    lab, _ = filled(30, tiered_lab({"clock.jump.wait.ms": "60000"}), retention_ms="3600000")
    kept = stored(lab)

    lab.wall += 10**9
    lab.sleep(30_000)
    assert set(kept) - {name for name in kept if name.kind == "manifest"} <= set(stored(lab))

    lab.sleep(60_000)
    assert stored(lab) == []


def test_a_deleted_topic_leaves_the_store_although_most_deletes_fail():
    """inkless#715.  Objects of other clusters and of people stay."""
    lab, client = filled(200)
    ours = stored(lab)[0]
    foreign = {ours.folder + "notes.txt": b"?", "f" * 32 + ours.text[32:]: b"?"}
    lab.objects.update(foreign)
    rng = Random(1)
    lab.fail = lambda effect: UNAVAILABLE if isinstance(effect, ef.DeleteObject) and rng.random() < 0.2 else None
    client.request(deletion("t"))
    lab.sleep(3 * GARBAGE_MS)
    assert [name.text for name in stored(lab)] == ["f" * 32 + ours.text[32:]]
    assert foreign.items() <= lab.objects.items()


def test_an_upload_that_a_crash_interrupted_is_removed():
    lab, client = filled(1)
    lab.fail = lambda effect: UNAVAILABLE if isinstance(effect, ef.PutObject) and "manifest" in effect.name else None
    fill(lab, client, range(1, 30))
    lab.sleep(2 * CHECK_MS)
    orphans = set(stored(lab))
    lab, client = restarted(lab)
    lab.sleep(GARBAGE_MS)
    assert orphans
    assert not orphans & set(stored(lab))
    assert read_from(lab, lab.connect(), 0) == list(map(value, range(30)))
