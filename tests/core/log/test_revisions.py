"""Which files are a log's, after a crash during compaction."""

from odradek.core.log.segments.segment import log_file
from odradek.core.records.batch import place
from tests.support.compacting import Compacted, keyed


def with_old_files() -> tuple[Compacted, dict[str, bytearray]]:
    topic = Compacted(segment_ms="1")
    for text in ("a=1", "a=2", "a=3", "b=1"):
        topic.write(text).wait(5)
    old = {segment.file: topic.lab.files[segment.file] for segment in topic.log.segments[:-1]}
    topic.wait().lab.files.update(old)
    assert (len(old), len(topic.log.segments)) == (3, 2)
    return topic, old


def test_inputs_are_removed_once_the_marker_names_their_copy() -> None:
    topic, old = with_old_files()
    topic.lab.stop()
    topic.restart()
    assert topic.read() == "2:a=3 3:b=1"
    assert not old.keys() & topic.lab.files.keys()


def test_without_a_journal_the_newest_revision_counts() -> None:
    topic, _ = with_old_files()
    for name in [name for name in topic.lab.files if name.startswith("journal/")]:
        del topic.lab.files[name]
    topic.restart()
    assert topic.read() == "2:a=3 3:b=1"


def test_after_a_gap_in_the_journal_an_old_copy_inside_a_known_segment_stays_out() -> None:
    """A power cut may keep a frame and lose the one before it, if neither was synced."""
    topic, _ = with_old_files()
    files, merged = topic.lab.files, topic.log.segments[0]
    older = log_file(topic.log.name, merged.base + 1, merged.revision - 1)
    files[older] = keyed("a=2")
    place(files[older], merged.base + 1, 0)
    (journal,) = [data for name, data in files.items() if name.startswith("journal/")]
    last = journal.rindex(b"OJF1")
    journal[last:last] = b"torn"

    topic.restart()

    assert topic.lab.noted("torn frame of the commit journal skipped")
    assert topic.read() == "2:a=3 3:b=1"
    assert older not in topic.lab.files


def test_nothing_is_removed_if_the_copy_is_missing() -> None:
    topic, old = with_old_files()
    del topic.lab.files[topic.log.segments[0].file]
    topic.restart()
    assert topic.lab.noted("log quarantined")
    assert old.keys() <= topic.lab.files.keys()
