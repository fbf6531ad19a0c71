"""Compacted logs in the bucket."""

from random import Random

from odradek.core import effects as ef
from odradek.core.events import UNAVAILABLE
from odradek.core.features.tiering.backup.copies import kept_parts
from odradek.core.features.tiering.layout.backup_objects import CopiedPart
from tests.support.backups import ROUND_MS, WITH_BACKUP, names, saved
from tests.support.compacting import LARGE, Compacted
from tests.support.exchanges import delete_records
from tests.support.tiers import STORE


def table(cleans=True, part_bytes=1 << 20, **settings):
    made = Compacted(STORE | WITH_BACKUP, cleans, **settings)
    object.__setattr__(made.lab.node.broker.limits, "tier_part_bytes", part_bytes)
    return made.wait(3 * ROUND_MS + ROUND_MS // 2)


def test_after_compaction_the_bucket_forgets_what_the_log_forgot():
    t = table(delete_retention_ms="0").write("a=hush", "b=1").wait(ROUND_MS)
    t.write("a", LARGE, LARGE).wait(5 * ROUND_MS)

    assert saved(t.lab.objects) == t.read() == "1:b=1"
    assert not any(b"hush" in data for data in t.lab.objects.values())


def test_a_slow_copy_misses_no_tombstone():
    t = table(part_bytes=1, delete_retention_ms="0")
    t.lab.hold = lambda effect: isinstance(effect, ef.PutObject) and effect.name.endswith(".log")
    t.write("a=1", "b=1").wait(ROUND_MS)
    t.write("a", "b=2", LARGE, LARGE).wait(2 * ROUND_MS)
    t.lab.hold = lambda effect: False
    t.lab.release()

    assert saved(t.wait(10).lab.objects) == t.read() == "3:b=2"


def test_a_copy_during_which_the_start_moves_has_the_records_that_replace_the_deleted_ones():
    t = table(cleans=False, cleanup_policy="compact,delete")
    t.lab.hold = lambda effect: isinstance(effect, ef.PutObject) and effect.name.endswith(".log")
    t.write("a=1").wait(ROUND_MS).write("a=2")
    delete_records(t.client, "t", 1)
    t.lab.hold = lambda effect: False
    t.lab.release()

    assert saved(t.wait(10).lab.objects) == "1:a=2"


def test_the_copy_is_whole_at_every_moment_while_the_store_fails():
    t, rng, seen = table(part_bytes=300, delete_retention_ms="500"), Random(3), 0
    t.lab.fail = lambda effect: UNAVAILABLE if isinstance(effect, ef.ObjectEffect) and rng.random() < 0.1 else None
    states = [{}]
    for step in range(150):
        key = rng.choice("abcdef")
        word = key if rng.random() < 0.3 else f"{key}={step}"
        states.append({k: v for k, v in (states[-1] | {key: word}).items() if "=" in v})
        t.write(word).wait(rng.choice((1, 300, ROUND_MS)))
        words = {line.split(":")[1][0]: line.split(":")[1] for line in saved(t.lab.objects).split()}
        seen = states.index({k: v for k, v in words.items() if "=" in v}, seen)

    assert seen > 120


def test_damaged_bytes_are_not_copied():
    t = table(cleans=False)
    t.lab.fail = lambda effect: UNAVAILABLE if isinstance(effect, ef.PutObject) else None
    t.write("a=1").wait(5 * ROUND_MS)
    t.lab.files[t.log.segments[0].file][-2] ^= 1
    t.lab.fail = lambda effect: None
    t.wait(2 * ROUND_MS)

    assert t.lab.noted("log quarantined")
    assert not any(data[-2] == ord("0") for data in map(t.lab.objects.get, names(t.lab.objects, "log")))


def test_many_rounds_leave_few_parts_and_upload_each_byte_a_few_times():
    parts, uploaded = [], 0
    for end in range(1, 2001):
        del parts[kept_parts(parts, 1 << 20) :]
        base = parts[-1].next if parts else 0
        parts.append(CopiedPart(None, base, end, end - base))
        uploaded += end - base
        assert len(parts) <= 12

    assert uploaded <= 12 * 2000
