"""Whatever clients call themselves, a sentence stays one line of text, and its commands stay the intended ones."""

import shlex
from random import Random

import pytest

from odradek.io.base.advice import recommended_commands
from odradek.io.client import TopicPartition
from odradek.io.client.admin.groups import Group
from odradek.io.client.admin.notes import ClientNote, NoteKind, OffsetChange
from odradek.io.client.admin.txns import Transaction
from odradek.io.tools.causes import sentences
from odradek.io.tools.causes.former_offsets import NO_BOUNDS
from odradek.io.tools.causes.groups import GroupEvidence, Transactions, observe
from odradek.io.tools.causes.note_sentences import PER_KIND_MAX, fenced_producers, observations_of
from odradek.io.tools.groups.rebalances import Rebalances, Turnover
from odradek.io.tools.lag.report import GroupLag

PARTS = ["`odradek topic delete t`", "`", "\x1b[2J", "\n", "'", '"', " ", "$(x)", "-", "é", "\u202e", "a"]
PARTITION = TopicPartition("t", 0)


def odd_text(random):
    return "".join(random.choices(PARTS, k=random.randint(1, 4)))


def all_sentences(text):
    """Every sentence that has a client's text, with `text` in its place. Its user is `User:secret`."""
    client = {"user": f"User:secret{text}", "host": "10.9.9.9", "client_id": text, "message": f"secret{text}"}
    fields = {"count": 9, "total": 9, "reason": "READ", "offsets": (OffsetChange(0, 5, 1),), "instance_id": text}
    notes = [
        ClientNote(kind, topic="t", partition=0, group=text, transactional_id=text, **client, **fields)
        for kind in NoteKind
    ]
    transaction = Transaction(text, "", 1, 0, "Ongoing", 60_000, 0, (PARTITION,))
    return [
        *(observation for _, observation in (*observations_of(notes), *fenced_producers(notes))),
        sentences.pending_offsets([PARTITION], [transaction], [PARTITION], now_ms=1000),
        sentences.records_behind_transaction([PARTITION], 3, transaction, now_ms=1000),
        sentences.hot_key(PARTITION, f"secret{text}".encode() + b"\xff", 60, 100),
        sentences.shared_instance_id(text, 4, [], was_running=True),
    ]


@pytest.mark.parametrize("seed", range(50))
def test_a_text_of_a_client_stays_text(seed):
    text = odd_text(Random(seed))

    for plain, odd in zip(all_sentences("name"), all_sentences(text), strict=True):
        assert odd.text.isprintable()
        for usual, command in zip(recommended_commands(plain.text), recommended_commands(odd.text), strict=True):
            for word, odd_word in zip(shlex.split(usual), shlex.split(command), strict=True):
                assert odd_word in ((text, "ID", "GROUP") if word == "name" else (word,))
                assert word != "name" or not odd_word.startswith("-")


def test_the_public_form_has_no_user_host_key_or_message():
    observations = all_sentences("name")

    assert sum("secret" in observation.fact for observation in observations) > 10
    assert [
        observation.public().text
        for observation in observations
        if "secret" in observation.public().text or "10.9.9.9" in observation.public().text
    ] == []


def test_a_crowd_of_one_kind_gets_few_sentences_and_hides_no_other():
    crowd = [ClientNote(NoteKind.THROTTLED, client_id=f"c{number}", topic="t") for number in range(100)]
    denial = ClientNote(NoteKind.ACCESS_DENIED, age_ms=1, topic="t", reason="READ")

    assert [note.kind for note, _ in observations_of([*crowd, denial])] == [
        *[crowd[0].kind] * PER_KIND_MAX,
        denial.kind,
    ]


@pytest.mark.parametrize(
    "note",
    [
        ClientNote(NoteKind.READ_BELOW_START, total=1, topic="t", partition=0),
        ClientNote(NoteKind.RECORDS_REJECTED, reason="OUT_OF_ORDER_SEQUENCE_NUMBER", topic="t"),
        ClientNote(NoteKind.ACCESS_DENIED, reason="CREATE", topic="t"),
        ClientNote(NoteKind.ACCESS_DENIED, reason="READ", topic="t", client_id="odradek-cli"),
        ClientNote(NoteKind.COMMIT_REFUSED, reason="ILLEGAL_GENERATION", group="g"),
        ClientNote(NoteKind.MEMBER_REFUSED, reason="FENCED_INSTANCE_ID", group="g"),
        ClientNote(NoteKind.OFFSETS_RESET, reason="may be a commit", group="g", offsets=(OffsetChange(0, 1, 2),)),
        ClientNote(NoteKind.THROTTLED, age_ms=120_000, topic="t"),
        ClientNote(NoteKind.OLD_TIMESTAMPS_DELETED, last_at=10**12, numbers={"timestamp": 10**12 - 1000}, topic="t"),
    ],
    ids=lambda note: f"{note.kind} {note.reason}",
)
def test_a_note_that_healthy_clients_cause_too_gets_no_sentence(note):
    assert observations_of([note]) == []


@pytest.mark.parametrize(
    ("stays_ms", "blames_polling"),
    [([], False), ([7 * 86_400_000], False), ([301_000, 302_000], True)],
    ids=["a first deployment", "a later deployment", "each successor is too slow"],
)
def test_polling_is_blamed_only_if_successors_leave_right_after_their_poll_interval(stays_ms, blames_polling):
    left = ClientNote(NoteKind.MEMBER_LEFT, numbers={"rebalance_timeout_ms": 300_000})
    group = GroupLag(Group("g", "Stable", "", "", ()), {})
    restless = Rebalances(6, 0, 0, 6, True, {}, {}, {})
    evidence = GroupEvidence(restless, Turnover({"member left": 3}, 3, "", stays_ms))

    found = observe(group, evidence, [left], Transactions(), NO_BOUNDS, 0)

    assert any("poll" in observation.text for observation in found) == blames_polling
