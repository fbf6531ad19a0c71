"""A frame is accepted whole or not at all; corruption in the middle is distinguished from a torn tail."""

from odradek.core.log.journal import journal
from odradek.core.log.journal.journal import JournalEntry
from odradek.core.log.segments.segment import Mark

SALT = 0x1234
ENTRIES = [
    JournalEntry(journal.RANGE, "a-0", 10, 20, b"bytes"),
    JournalEntry(journal.GONE, "b-1", 7, 0, b""),
]


def packed(sequence: int, entries: list[JournalEntry] | None = None, salt: int = SALT) -> bytes:
    made = journal.frame(salt, sequence, ENTRIES if entries is None else entries)
    data = b"".join(made.chunks)
    assert len(data) == made.size
    return data


def texts(parsed: journal.Parsed) -> list[tuple[int, str, int, int, bytes]]:
    return [(kind, name, base, position, bytes(data)) for kind, name, base, position, data in parsed.entries]


def test_what_was_framed_is_parsed() -> None:
    parsed = journal.parse(packed(1) + packed(2, [ENTRIES[0]]), SALT)
    assert texts(parsed) == [tuple(entry) for entry in (*ENTRIES, ENTRIES[0])]
    assert (parsed.torn, parsed.has_missing_frames) == (False, False)
    assert parsed.end == len(packed(1)) + len(packed(2, [ENTRIES[0]]))


def test_an_empty_journal_is_whole() -> None:
    assert journal.parse(b"", SALT) == journal.Parsed([], 0, False, False, lacks_first_frame=True)


def test_every_torn_tail_leaves_the_frames_before_it() -> None:
    first, second = packed(1), packed(2)
    for size in range(1, len(second)):
        parsed = journal.parse(first + second[:size], SALT)
        assert (len(parsed.entries), parsed.end, parsed.torn, parsed.has_missing_frames) == (2, len(first), True, False)


def test_a_broken_frame_before_a_whole_one_is_rot() -> None:
    first, second = bytearray(packed(1)), packed(2)
    first[-1] ^= 1
    parsed = journal.parse(bytes(first) + second, SALT)
    assert (len(parsed.entries), parsed.torn, parsed.has_missing_frames) == (2, False, True)


def test_a_frame_of_another_journal_is_no_frame() -> None:
    assert journal.parse(packed(1, salt=99), SALT).entries == []


def test_sequences_ascend() -> None:
    parsed = journal.parse(packed(5) + packed(5) + packed(4), SALT)
    assert (len(parsed.entries), parsed.end, parsed.torn) == (2, len(packed(5)), True)


def test_a_frame_that_is_written_to_a_wrong_position_hides_no_intact_frame() -> None:
    frames = [
        b"".join(journal.frame(SALT, number, [JournalEntry(journal.GONE, "a-0", number, 0, b"")], number - 1).chunks)
        for number in range(1, 7)
    ]
    size = len(frames[0])
    for position in range(3 * size):
        data = bytearray(b"".join(frames[:-1]) + bytes(size))
        data[position : position + size] = frames[-1]
        parsed = journal.parse(data, SALT)
        untouched = [index + 1 for index in range(5) if abs(index * size - position) >= size]
        found = [entry.base for entry in parsed.entries]
        assert parsed.damaged
        assert found == sorted({*found, *untouched, 6})


def test_a_synced_entry_carries_its_mark() -> None:
    mark = Mark(100, 12, 60, 0xDEADBEEF)
    entry = journal.synced_entry("t", 3, mark, 4)
    assert (entry.kind, entry.name, entry.base) == (journal.SYNCED, "t", 3)
    assert journal.mark_of(entry) == mark


def test_the_name_tells_number_and_salt() -> None:
    match = journal.JOURNAL_NAME.fullmatch(journal.journal_file(12, SALT))
    assert match is not None
    assert (int(match[1]), int(match[2], 16)) == (12, SALT)


def numbered(*durables: int) -> list[bytes]:
    """Frames 1, 2, …, each of which names one of these as durable."""
    made = (journal.frame(9, number, ENTRIES, durable) for number, durable in enumerate(durables, 1))
    return [b"".join(entry.chunks) for entry in made]


def test_a_broken_frame_is_damage_only_if_a_later_one_names_it_as_durable() -> None:
    for durables, damaged in (((0, 1, 1, 1), False), ((0, 1, 1, 2), True), ((0, 0, 0, 3), True), ((0,) * 4, False)):
        frames = numbered(*durables)
        frames[1] = bytes(len(frames[1]))
        parsed = journal.parse(b"".join(frames), 9)
        assert (parsed.damaged, parsed.garbled) == (damaged, True)


def test_the_beginning_of_a_frame_is_not_garbled_but_every_changed_byte_is() -> None:
    first, last = numbered(0, 1)
    for at in range(len(last)):
        assert not journal.parse(first + last[:at], 9).garbled
        assert journal.parse(first + last[:at] + bytes([last[at] ^ 1]) + last[at + 1 :], 9).garbled


def test_the_ranges_of_a_segment_have_the_bytes_of_single_entries_and_only_small_ones_are_copied() -> None:
    for size, chunks in ((journal.COPIED_BATCH_BYTES_MAX, 1), (journal.COPIED_BATCH_BYTES_MAX + 1, 6)):
        batches = [(number * size, (number + 1) * size, bytes([number]) * size) for number in (1, 2, 3)]
        entries = [JournalEntry(journal.RANGE, "a-0", 10, position, data) for position, _, data in batches]

        ranges = journal.encode_ranges("a-0", 10, batches)

        assert len(ranges) == chunks
        assert b"".join(journal.frame(5, 1, [], 0, ranges).chunks) == b"".join(journal.frame(5, 1, entries).chunks)
