"""A journal in the trash loses the entries of erased topics, and keeps all others."""

from random import Random

from odradek.core.base.work import finished
from odradek.core.log.journal import journal
from odradek.core.log.journal.journal import JournalEntry
from odradek.core.log.journal.journal_filter import without_topics

SALT = 77
ERASED, OTHER = Random(1).randbytes(16), Random(2).randbytes(16)


def random_journal(rng):
    """Return a journal with several entries of each topic, and those entries."""
    data, entries = bytearray(), []
    for number in range(1, 6):
        owners = [(ERASED, b"secret"), (OTHER, b"public"), *rng.choices([(ERASED, b"secret"), (OTHER, b"public")], k=2)]
        rng.shuffle(owners)
        frame = [
            JournalEntry(journal.RANGE, f"{topic.hex()}-{rng.randrange(20)}", 0, number, word + rng.randbytes(20))
            for topic, word in owners
        ]
        data += b"".join(journal.frame(SALT, number, frame, number - 1).chunks)
        entries += frame
    return data, entries


def filtered(data, *erased):
    return finished(without_topics(data, SALT, frozenset(erased)))


def test_an_intact_journal_stays_intact_without_the_erased_topic():
    data, entries = random_journal(Random(1))
    result = filtered(data, ERASED)
    parsed = journal.parse(result.data, SALT)
    assert parsed.entries == [entry for entry in entries if entry.name.startswith(OTHER.hex())]
    assert (parsed.garbled, parsed.damaged, result.topics) == (False, False, {OTHER})


def test_a_journal_without_the_topic_is_not_changed():
    data, _ = random_journal(Random(1))
    data[100] ^= 1
    assert filtered(data, bytes(range(16))).data is None


def test_after_any_changed_byte_no_erased_record_is_left_and_at_most_the_damaged_entry_of_another_topic_is_lost():
    rng = Random(1)
    original, entries = random_journal(rng)
    public = [entry.data for entry in entries if entry.name.startswith(OTHER.hex())]
    for position in range(len(original)):
        data = bytearray(original)
        data[position] ^= 1 << rng.randrange(8)
        result = filtered(data, ERASED).data
        assert b"secret" not in result, position
        assert sum(content in result for content in public) >= len(public) - 1, position


def test_zeros_garbage_and_a_missing_end_leave_no_erased_record():
    rng = Random(1)
    for _ in range(300):
        data, _ = random_journal(rng)
        position, size = rng.randrange(len(data)), rng.randrange(200)
        data[position : position + size] = rng.choice((bytes(size), rng.randbytes(size)))
        del data[rng.randrange(len(data) // 2, 2 * len(data)) :]
        assert b"secret" not in filtered(data, ERASED).data
