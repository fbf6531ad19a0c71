"""`odradek topic replay` replaces no newer value and no tombstone in a compacted topic, unless it is told to."""

from random import Random

import pytest

from odradek.io.client import TopicPartition
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.producer import Producer
from odradek.io.tools.replay import conflicts as replay_conflicts
from odradek.io.tools.replay import dead_letters
from odradek.io.tools.replay.dead_letters import Replay
from tests.io.cli.test_replay import named
from tests.io.web.console.console_scene import record, topic, write
from tests.support.tool_lab import ToolLab


def letter(source, offset, key, value, partition=0):
    return record(value, key, named("__connect.errors.", source, partition, offset))


def table(client, name, history, failed):
    """Create a compacted topic with these pairs of key and value, and letters for the offsets `failed`."""
    topic(client, name, [record(value, key) for key, value in history], cleanup_policy="compact")
    topic(client, f"{name}-dlq", [letter(name, offset, *history[offset]) for offset in failed])


def latest(client, name):
    fetcher = Fetcher(client, {TopicPartition(name, 0): 0}, committed=True, wait_ms=0)
    values = {}
    while not fetcher.at_end():
        values |= {found.key: found.value for chunk in fetcher.poll() for found in chunk.records}
    return values


def actions(odradek, name, *options):
    return [row["action"] for row in odradek.ok("topic", "replay", f"{name}-dlq", "--json", *options).objects]


def test_newer_values_and_tombstones_stay_unless_the_user_overwrites_them(odradek, client, name):
    old = [(b"ann", b"old"), (b"bob", b"personal"), (b"cy", None), (b"di", b"current")]
    table(client, name, [*old, (b"ann", b"new"), (b"bob", None), (b"cy", b"back")], range(4))
    before = latest(client, name)
    command = ("topic", "replay", f"{name}-dlq")

    preview = odradek.ok(*command, "--overwrite").err
    for consequence in ("replace a newer value for good", "bring a deleted key back", "delete a key for good"):
        assert f"1 record would {consequence}" in preview
    assert "nothing was sent, because 3 records cannot be sent" in odradek(*command, "--execute").err
    assert "Sent 1 record." in odradek.ok(*command, "--execute", "--skip-unsendable").err
    assert latest(client, name) == before

    odradek.ok(*command, "--execute", "--overwrite")
    assert latest(client, name) == dict(old)


@pytest.mark.parametrize("seed", range(5))
def test_exactly_the_letters_with_the_latest_value_of_their_key_are_sent(odradek, client, name, seed, monkeypatch):
    monkeypatch.setattr(dead_letters, "BATCH_BYTES", 5000)
    monkeypatch.setattr(dead_letters, "REFRESH_LETTERS", 3)
    monkeypatch.setattr("odradek.io.cli.manage.replay.STEP_LETTERS", 2)
    random = Random(seed)
    history = [(b"%d" % random.randrange(8), random.choice([b"a", b"b", None])) for _ in range(40)]
    failed = random.sample(range(40), 20)
    table(client, name, history, failed)

    rows = odradek.ok("topic", "replay", f"{name}-dlq", "--execute", "--skip-unsendable", "--json").objects

    current = dict(history)
    assert [row["action"] == "send" for row in rows] == [history[at] in current.items() for at in failed]
    assert latest(client, name) == current


def test_a_key_whose_tombstone_is_gone_too_does_not_return(odradek, client, name):
    topic(client, name, [record(b"personal", b"bob"), record(None, b"bob")], cleanup_policy="compact,delete")
    topic(client, f"{name}-dlq", [letter(name, 0, b"bob", b"personal"), letter(name, 1, None, b"no key")])
    odradek.ok("topic", "delete-records", name, "--before", "2", "--execute")

    assert actions(odradek, name) == [
        f"skip: {replay_conflicts.ABSENT_KEY.finding}",
        "skip: it has no key, and the target is compacted",
    ]


def test_a_newer_value_is_found_in_another_partition(odradek, client, name):
    topic(client, name, partitions=2, cleanup_policy="compact")
    producer = Producer(client, told=lambda delivery: None)
    now_ms = record(None).timestamp
    for partition, key, value, age_ms in (
        (1, b"in", b"a", 3),
        (0, b"in", b"b", 2),
        (0, b"out", b"a", 2),
        (1, b"out", b"b", 1),
    ):
        producer.put(name, partition, record(value, key, ms=now_ms - age_ms))
    producer.flush()
    topic(client, f"{name}-dlq", [letter(name, 0, b"in", b"b"), letter(name, 1, b"out", b"a")])

    assert actions(odradek, name) == ["send", f"skip: {replay_conflicts.OTHER_VALUE.finding}"]


def test_an_aborted_value_does_not_count_and_an_undecided_one_does(odradek, client, name):
    from confluent_kafka import Producer as Transactional  # noqa: PLC0415

    table(client, name, [(b"ann", b"old"), (b"bob", b"old")], range(2))
    producer = Transactional({"bootstrap.servers": str(client.addresses[0]), "transactional.id": name})
    producer.init_transactions(60)
    for key, end in ((b"ann", producer.abort_transaction), (b"bob", producer.flush)):
        producer.begin_transaction()
        producer.produce(name, b"new", key)
        assert producer.flush(60) == 0
        end(60)

    assert actions(odradek, name) == ["send", f"skip: {replay_conflicts.UNDECIDED.finding}"]
    producer.abort_transaction(60)


def test_another_compacted_target_keeps_its_values_and_gets_the_newest_letter(odradek, client, name, monkeypatch):
    monkeypatch.setattr(dead_letters, "REFRESH_LETTERS", 1)
    monkeypatch.setattr("odradek.io.cli.manage.replay.STEP_LETTERS", 1)
    topic(client, name, [record(b"kept", b"ann")], cleanup_policy="compact")
    letters = [(0, b"ann", b"other"), (1, b"bob", b"first"), (3, b"bob", b"third"), (2, b"bob", b"second")]
    topic(client, f"{name}-dlq", [letter("elsewhere", *fields) for fields in letters])

    found = actions(odradek, name, "--to", name, "--execute", "--skip-unsendable")

    assert [action[:4] for action in found] == ["skip", "send", "send", "skip"]
    assert latest(client, name) == {b"ann": b"kept", b"bob": b"third"}


def test_a_value_that_arrives_during_the_replay_is_seen(client, name, monkeypatch):
    monkeypatch.setattr(dead_letters, "REFRESH_LETTERS", 1)
    table(client, name, [(b"ann", b"old"), (b"bob", b"old")], range(2))
    letters = Replay(client, f"{name}-dlq").in_ranges({0: range(2)})

    assert next(letters).conflict is None
    write(client, name, [record(b"new", b"bob")])
    assert next(letters).conflict is replay_conflicts.NEWER_VALUE


def test_a_target_that_is_not_read_in_time_is_not_called_safe(client, name):
    table(client, name, [(b"ann", b"old")], [0])

    (found,) = Replay(client, f"{name}-dlq", read_s=0).at_positions([(0, 0)])

    assert found.obstacle == replay_conflicts.TOO_SLOW.finding


@pytest.mark.parametrize(
    ("rights", "policy", "conflicts"),
    [
        (["READ"], "compact", [replay_conflicts.UNKNOWN_POLICY, None]),
        (["DESCRIBE_CONFIGS"], "compact", [replay_conflicts.UNREADABLE] * 2),
        ([], "compact", [replay_conflicts.NOT_CHECKED] * 2),
        (["DESCRIBE_CONFIGS"], "delete", [None, None]),
    ],
)
def test_a_letter_is_held_back_unless_the_user_can_see_that_it_is_harmless(monkeypatch, rights, policy, conflicts):
    lab = ToolLab(monkeypatch, 1, users=["shop"])
    history = [(b"ann", b"old"), (b"bob", b"current"), (b"ann", b"new")]
    lab.ok(f"topic create prices -c cleanup.policy={policy}")
    for key, value in history:
        lab.produce("prices", 0, value, key=key)
    topic(lab.admin, "dlq", [letter("prices", at, *history[at])._replace(timestamp=lab.now_ms) for at in range(2)])
    lab.allow("shop", "READ TOPIC dlq", *(f"{right} TOPIC prices" for right in ("WRITE", *rights)))

    done = lab.run("topic replay dlq --execute --json", "shop")

    assert [row["action"] for row in done.objects] == [f"skip: {c.finding}" if c else "send" for c in conflicts]
    assert (done.code, len(lab.ok("consume prices -e").lines)) == ((1, 3) if any(conflicts) else (0, 5))
    assert "Sent 2 records." in lab.ok("topic replay dlq --execute --overwrite", "shop").err


def test_of_two_letters_without_a_source_the_younger_one_remains(odradek, client, name):
    young = record(b"young", b"ann")
    topic(client, name, cleanup_policy="compact")
    topic(client, f"{name}-dlq", [young, record(b"old", b"ann", ms=young.timestamp - 1)])

    found = actions(odradek, name, "--to", name, "--execute", "--skip-unsendable")

    assert found == ["send", f"skip: {replay_conflicts.OUT_OF_ORDER.finding}"]
    assert latest(client, name) == {b"ann": b"young"}


def test_a_chosen_letter_that_is_gone_sends_nothing(odradek, client, name):
    table(client, name, [(b"ann", b"old")], [0])
    odradek.ok("topic", "delete-records", f"{name}-dlq", "--before", "1", "--execute")
    replay = Replay(client, f"{name}-dlq", name)

    assert "was deleted" in replay.send(replay.at_positions([(0, 0)])).obstacle
    assert replay.sent == 0
