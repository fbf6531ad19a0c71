"""The table of notes about clients is bounded, and shares its places fairly."""

from random import Random
from types import SimpleNamespace

import pytest

from odradek.core.base.client_notes import (
    KEPT_NS,
    NAME_BYTES_MAX,
    NOTES_PER_KIND,
    OFFSETS_MAX,
    RECOUNT_AFTER_NS,
    STALE_NS,
    TEXT_BYTES_MAX,
    ClientEvent,
    ClientIdentity,
    ClientNotes,
    NoteKind,
    OffsetChange,
    cut,
)

QUIET = ClientIdentity("User:a", "10.0.0.1", "quiet")
FLOOD = 10 * NOTES_PER_KIND


def denial(client=QUIET, topic="t", **fields):
    return ClientEvent(NoteKind.ACCESS_DENIED, client, topic, **fields)


def everything(notes, now=0):
    return notes.current(lambda event: True, now)


def test_a_repeated_event_is_counted_and_begins_anew_after_a_pause():
    notes = ClientNotes()
    notes.add(denial(amount=2, numbers={"offset": 1}), 5)
    notes.add(denial(amount=3, numbers={"offset": 9}), 5 + RECOUNT_AFTER_NS)
    (note,) = everything(notes)
    assert (note.first_at, note.count, note.total, note.latest.numbers) == (5, 2, 5, {"offset": 9})

    notes.add(denial(amount=1), 6 + 2 * RECOUNT_AFTER_NS)
    (note,) = everything(notes)
    assert (note.first_at, note.count, note.total) == (6 + 2 * RECOUNT_AFTER_NS, 1, 1)


def test_a_note_is_shown_for_a_day():
    notes = ClientNotes()
    notes.add(denial(), 0)
    assert (len(everything(notes, KEPT_NS)), everything(notes, KEPT_NS + 1)) == (1, [])
    notes.add(denial(topic="other"), KEPT_NS + 1)
    assert len(notes.by_kind[NoteKind.ACCESS_DENIED]) == 1


def test_a_flood_of_one_kind_hides_no_other_even_in_a_list_that_is_cut():
    notes = ClientNotes()
    notes.add(ClientEvent(NoteKind.THROTTLED, QUIET), 0)
    for number in range(FLOOD):
        notes.add(denial(topic=f"t{number}"), number)
        assert len(notes.by_kind[NoteKind.ACCESS_DENIED]) <= NOTES_PER_KIND
    assert {note.latest.kind for note in everything(notes)[:2]} == {NoteKind.THROTTLED, NoteKind.ACCESS_DENIED}


@pytest.mark.parametrize(
    "noisy",
    [
        pytest.param(lambda number: QUIET._replace(client_id="noisy"), id="on the same host"),
        pytest.param(lambda number: ClientIdentity("User:a", "10.0.0.2", f"c{number}"), id="with new client ids"),
        pytest.param(lambda number: ClientIdentity("User:b", f"10.0.{number}", f"c{number}"), id="on many hosts"),
    ],
)
def test_a_noisy_client_displaces_only_its_own_notes(noisy):
    notes = ClientNotes()
    for topic in "abc":
        notes.add(denial(topic=topic), 0)
    for number in range(FLOOD):
        notes.add(denial(noisy(number), f"t{number}"), number)

    kept = [note.latest for note in everything(notes)]
    assert [event.topic for event in kept if event.client == QUIET] == list("cba")
    assert kept[0].topic == f"t{FLOOD - 1}"


def test_a_group_with_many_topics_displaces_no_note_of_another_group():
    notes = ClientNotes()
    notes.add(ClientEvent(NoteKind.OFFSETS_EXPIRED, topic="t", group="small"), 0)
    for number in range(FLOOD):
        notes.add(ClientEvent(NoteKind.OFFSETS_EXPIRED, topic=f"t{number}", group="large"), number)
    assert everything(notes)[-1].latest.group == "small"


def test_stale_notes_of_many_clients_give_way_to_the_present_ones_of_one():
    notes = ClientNotes()
    for number in range(NOTES_PER_KIND):
        notes.add(denial(ClientIdentity(f"User:{number}", "10.0.0.9")), 0)
    for number in range(NOTES_PER_KIND // 2):
        notes.add(denial(topic=f"t{number}"), STALE_NS)
    assert sum(note.latest.client == QUIET for note in everything(notes, STALE_NS)) == NOTES_PER_KIND // 2


def test_long_texts_are_cut_and_a_name_that_rights_depend_on_is_never_shortened():
    notes, long = ClientNotes(), "\U0001f600" * 8000
    notes.add(denial(QUIET._replace(client_id=long), message=long, instance_id=long), 0)
    for field in ("topic", "group", "transactional_id"):
        notes.add(denial(**{field: "x" * (NAME_BYTES_MAX + 1)}), 0)

    (note,) = everything(notes)
    for text in (note.latest.client.client_id, note.latest.message, note.latest.instance_id):
        assert TEXT_BYTES_MAX - 4 < len(text.encode()) <= TEXT_BYTES_MAX


def test_a_cut_text_is_the_longest_start_that_fits():
    rng = Random(1)
    for _ in range(500):
        text, size = "".join(rng.choices("a\u00e9\u20ac\U0001f600", k=rng.randrange(12))), rng.randrange(30)
        starts = [text[:length] for length in range(len(text) + 1)]
        assert cut(text, size) == [start for start in starts if len(start.encode()) <= size][-1]


def test_the_offsets_of_several_events_are_merged_within_a_bound():
    notes = ClientNotes()
    for partitions in (range(1, OFFSETS_MAX), range(OFFSETS_MAX + 5)[::4]):
        offsets = tuple(OffsetChange(index, 7) for index in partitions)
        notes.add(ClientEvent(NoteKind.OFFSETS_EXPIRED, topic="t", group="g", offsets=offsets), 0)
    (note,) = everything(notes)
    assert [change.partition for change in note.latest.offsets] == list(range(OFFSETS_MAX))
    assert note.latest.numbers["partitions"] == OFFSETS_MAX + 2


def test_a_new_topic_does_not_inherit_the_notes_of_its_namesake():
    topics = {"t": SimpleNamespace(id=b"old")}
    notes = ClientNotes(topics)
    notes.add(denial(), 0)
    topics["t"] = SimpleNamespace(id=b"new")
    assert (everything(notes), notes.latest_like(denial())) == ([], None)
    notes.add(denial(), 1)
    assert [note.count for note in everything(notes)] == [1]
