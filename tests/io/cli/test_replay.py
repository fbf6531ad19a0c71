"""`odradek topic replay` shows what it would send, and sends dead letters back as their applications wrote them."""

import pytest

from odradek.io.client import TopicPartition
from odradek.io.client.admin.groups import read_commits
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.member import GroupMember
from tests.io.web.console.console_scene import record, topic, write

OWN = (b"trace", b"\xff")


def named(prefix, source, partition=1, offset=0):
    fields = {"topic": source, "partition": partition, "offset": offset}
    return [(f"{prefix}{name}".encode(), str(value).encode()) for name, value in fields.items()]


def spring(prefix, source):
    return [(prefix + b"topic", source.encode()), (prefix + b"partition", b"\0\0\0\1"), (prefix + b"offset", bytes(8))]


def contents(client, name, partition=1):
    chunks = Fetcher(client, {TopicPartition(name, partition): 0}, wait_ms=0).poll()
    return [(found.key, found.value, found.headers) for chunk in chunks for found in chunk.records]


@pytest.mark.parametrize(
    "headers",
    [
        lambda name: [*named("__connect.errors.", name), (b"__connect.errors.stage", b"VALUE_CONVERTER")],
        lambda name: [*spring(b"kafka_dlt-original-", name), (b"kafka_dlt-exception-message", b"\x1b[2J")],
        lambda name: [
            *spring(b"kafka_original-", name),
            *spring(b"kafka_original-", "retry"),
            (b"retry_topic-attempts", b""),
        ],
        lambda name: [*named("__streams.errors.", name), (b"__streams.errors.stacktrace", b"at Count.process")],
    ],
    ids=["connect", "spring", "spring with retry topics", "streams"],
)
def test_a_letter_returns_to_its_partition_with_its_own_headers_after_a_preview(odradek, client, name, headers):
    topic(client, name, partitions=2)
    topic(client, f"{name}-dlt", [record(b"\0v", b"k", [OWN, *headers(name)])])

    preview = odradek.ok("topic", "replay", f"{name}-dlt")
    assert (f"{name}:1@0" in preview.out, "\x1b" in preview.out, contents(client, name)) == (True, False, [])
    for _ in range(2):
        odradek.ok("topic", "replay", f"{name}-dlt", "--group", name, "--execute")

    assert contents(client, name) == [(b"k", b"\0v", (OWN,))]


def test_a_letter_of_the_broker_is_sent_as_its_original_once_and_never_as_a_tombstone(odradek, client, name):
    topic(client, name, [record(b"gone", b"k"), record(b"job", b"k", [OWN])])
    odradek.ok("topic", "delete-records", name, "--before", "1", "--execute")
    letters = [record(None, None, named("__dlq.errors.", name, 0, offset)) for offset in (1, 1, 0, 99)]
    topic(client, f"dlq.{name}", [*letters, record(b"gone", b"k", letters[2].headers)])
    topic(client, f"{name}-again")
    command = ("topic", "replay", f"dlq.{name}", "--to", f"{name}-again", "--execute")

    assert "nothing was sent, because 2 records cannot be sent" in odradek(*command).err
    assert "without its headers" in odradek.ok(*command, "--skip-unsendable").out
    assert contents(client, f"{name}-again", 0) == [(b"k", b"job", (OWN,)), (b"k", b"gone", ())]


def test_offsets_select_the_records_and_a_replay_into_the_same_topic_ends(odradek, client, name):
    topic(client, name, [record(b"%d" % number) for number in range(4)])
    for selection in (("--offset", 3), ("--from", 1, "--until", 3), ("--from", "-1")):
        odradek.ok("topic", "replay", name, "--to", name, *selection, "--execute")

    assert b"".join(value for _, value, _ in contents(client, name, 0)) == b"0123" + b"3" + b"12" + b"2"
    assert "no committed record at offset 99" in odradek("topic", "replay", name, "--offset", 99).err


def test_headers_cannot_create_a_topic_or_choose_an_internal_one(odradek, client, name):
    topic(client, name, [record(b"no headers")])
    sources = (f"{name}-absent", "_schemas", "not a name\0", "x" * 40_000)
    write(client, name, [record(b"v", None, named("__connect.errors.", source, "-1", "x")) for source in sources])

    result = odradek.ok("topic", "replay", name, "--execute", "--skip-unsendable", "-o", "json")

    assert [row["action"][:4] for row in result.objects] == ["skip"] * 5
    assert sources[0] not in odradek.ok("topic", "list").lines


def test_a_refused_record_is_reported_and_the_group_stays_before_it(odradek, client, name):
    topic(client, name, [record(bytes(2000))])
    topic(client, f"{name}-small", max_message_bytes=1000)
    command = ("topic", "replay", name, "--to", f"{name}-small", "--group", name)

    assert "has sent 0 records" in odradek(*command, "--execute").err
    assert "1 record would be sent" in odradek.ok(*command).err


def test_an_empty_letter_of_streams_is_sent_as_its_original(odradek, client, name):
    topic(client, name, [record(b"job", b"k", [OWN])])
    topic(client, f"{name}-dlq", [record(None, None, named("__streams.errors.", name, 0, offset)) for offset in (0, 7)])

    odradek.ok("topic", "replay", f"{name}-dlq", "--execute", "--skip-unsendable")

    assert contents(client, name, 0) == [(b"k", b"job", (OWN,))] * 2


def test_a_user_names_the_headers_of_another_framework(odradek, client, name):
    topic(client, name, partitions=2)
    failure = [(b"origin", name.encode()), (b"shard", b"\0\0\0\1"), (b"why", b"too cold"), (b"x-stack", b"at")]
    topic(client, f"{name}-dlq", [record(b"v", b"k", [*failure, OWN, (b"original", b"stays")])])
    headers = ("--letter-headers", "topic=origin,partition=shard,reason=why,drop=x-")

    (row,) = odradek.ok("topic", "replay", f"{name}-dlq", *headers, "--execute", "--json").objects

    assert (row["source"], row["reason"]) == (f"{name}:1", "too cold")
    assert contents(client, name) == [(b"k", b"v", (OWN, (b"original", b"stays")))]


@pytest.mark.parametrize("text", ["", "origin", "topic=", "reason=why", "topic=a,topic=b", "topic=a,offset=b", "t=a"])
def test_headers_that_are_described_wrongly_are_refused(odradek, at_broker, text):
    refused = odradek("topic", "replay", "letters", "--letter-headers", text)

    assert (refused.code, "--letter-headers" in refused.err) == (2, True)


def test_a_group_commits_which_letters_were_sent(odradek, client, name):
    topic(client, name)
    letter, stray = record(b"v", None, [(b"__connect.errors.topic", name.encode())]), record(b"no source")
    topic(client, f"{name}-dlq", partitions=2)
    for letters in ([letter, stray, letter, stray, stray], [letter, stray]):
        write(client, f"{name}-dlq", letters, partitions=2)
        odradek.ok("topic", "replay", f"{name}-dlq", "--group", name, "--skip-unsendable", "--execute")

    commits = read_commits(client, name)
    assert [commits[partition] for partition in sorted(commits)] == [(4, "replayed 0-1,3-3"), (3, "")]


def test_only_the_replay_after_an_interrupted_one_warns_of_duplicates(odradek, client, name, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    topic(client, name, [record(b"first"), record(b"second")])
    topic(client, f"{name}-again")
    command = ("topic", "replay", name, "--to", f"{name}-again", "--group", name, "--execute")
    with monkeypatch.context() as patch:
        patch.setattr("odradek.io.tools.replay.conflicts.ConflictCheck.note_write", interrupt)
        assert "twice" not in odradek(*command).err

    assert f"offsets 0 to 1 of {name}-0, so these letters may arrive twice" in odradek.ok(*command).err
    assert "twice" not in odradek.ok(*command).err


def test_a_group_with_consumers_is_left_alone(odradek, client, name):
    topic(client, name, [record(b"letter")])
    member = GroupMember(client, name, (name,))
    member.join()

    done = odradek("topic", "replay", name, "--to", name, "--group", name, "--execute")

    assert (done.code, "has consumers" in done.err, client.describe_group(name).state) == (1, True, "Stable")
    member.leave()


def test_a_cluster_that_refuses_the_membership_gets_its_letters_with_a_warning(odradek, client, name, monkeypatch):
    monkeypatch.setattr("odradek.io.tools.replay.group_lock.SESSION_TIMEOUT_MS", 2**30)
    topic(client, name, [record(b"letter")])

    messages = odradek.ok("topic", "replay", name, "--to", name, "--group", name, "--execute").err

    assert ("INVALID_SESSION_TIMEOUT" in messages, "Sent 1 record." in messages) == (True, True)


@pytest.mark.parametrize(("until", "values"), [("@3", ["b"]), ("@4", ["b", "c"])])
def test_only_the_letters_between_two_times_are_sent(odradek, client, name, until, values):
    topic(client, name)
    odradek.ok("topic", "create", f"{name}-dlt", "-c", "retention.ms=-1")
    odradek.ok("produce", f"{name}-dlt", "-f", "%T %v\\n", stdin=b"1000 a\n2000 b\n3000 c\n")

    odradek.ok("topic", "replay", f"{name}-dlt", "--to", name, "--from", "@2", "--until", until, "--execute")

    assert odradek.ok("consume", name, "-e").lines == values


def test_another_record_at_the_offset_of_the_original_is_never_sent_in_its_place(odradek, client, name):
    stranger = record(b"of a topic that was created again", b"k", [OWN])
    topic(client, name, [stranger])
    headers = named("__dlq.errors.", name, 0, 0)
    older = record(None, None, headers, ms=stranger.timestamp - 3_600_000)
    of_lost_partition = record(None, None, named("__dlq.errors.", name, 1, 0))
    topic(client, f"dlq.{name}", [older, of_lost_partition, record(None, None, headers[:1])])
    write(client, f"dlq.{name}", [record(b"job", b"k", headers)])

    odradek.ok("topic", "replay", f"dlq.{name}", "--execute", "--skip-unsendable")

    assert contents(client, name, 0)[1:] == [(b"k", b"job", ())]


@pytest.mark.parametrize(("start", "sent"), [(2, [b"0", b"2"]), (3, [b"0"])])
def test_letters_that_were_deleted_before_the_group_sent_them_fail_one_run(odradek, client, name, start, sent):
    topic(client, name)
    topic(client, f"{name}-dlq", [record(b"%d" % number) for number in range(3)])
    command = ("topic", "replay", f"{name}-dlq", "--to", name, "--group", name, "--execute")
    odradek.ok(*command, "--until", 1)
    client.delete_records({TopicPartition(f"{name}-dlq", 0): start})

    assert [odradek(*command).code for _ in range(2)] == [1, 0]
    assert [value for _, value, _ in contents(client, name, 0)] == sent
