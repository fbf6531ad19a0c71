"""`odradek erase` against simulated nodes, whose files are searched for the erased bytes."""

from struct import pack

import pytest

from odradek.core.records.read import Record
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.io.client import TopicPartition
from odradek.io.client.producer import Producer
from odradek.io.tools.backup.archive import read_manifest
from odradek.io.tools.erase import backup, cluster
from odradek.sim.clients import txn_messages
from odradek.sim.clients.scripted import requests
from tests.io.partial.world import VERSIONS, _checked
from tests.support.tool_lab import ToolLab

SECRET = b"12 Lantern Lane"
ORDERS = TopicPartition("orders", 0)
ALICE = "erase orders --key alice"


@pytest.fixture
def lab(monkeypatch):
    return with_orders(ToolLab(monkeypatch, 1))


@pytest.fixture
def three(monkeypatch):
    return with_orders(ToolLab(monkeypatch))


def with_orders(lab):
    lab.ok("topic create orders -p 1 -c retention.ms=-1")
    return lab


def write(lab, *pairs, topic="orders", partition=0):
    """Write one batch of keys and values."""
    producer = Producer(lab.admin, told=lambda delivery: None)
    for key, value in pairs:
        producer.put(topic, partition, Record(0, lab.now_ms, key, value, ()))
    producer.flush()


def write_three(lab, **where):
    write(lab, (b"bob", b"first"), (b"alice", SECRET), (b"alice2", b"last"), **where)


def copies(lab):
    return [(node, name) for node, files in lab.cluster.files.items() for name, data in files.items() if SECRET in data]


def copies_in(home):
    return sum(file.read_bytes().count(SECRET) for file in home.rglob("*") if file.is_file())


def offsets(lab, topic="orders"):
    return [int(line) for line in lab.ok(["consume", topic, "-e", "-f", "%o\n"]).lines]


def matches(lab, line):
    return [span for row in lab.ok(f"{line} -o json").objects for span in row["offsets"]]


def begin_transaction(lab, key, value):
    """Write one record, and return the function that aborts it."""

    def send(request, version):
        return lab.admin.retry(lambda: _checked(lab.admin.coordinator("x", transactional=True), request, version))

    issued = send(InitProducerIdRequest(transactional_id="x", transaction_timeout_ms=900_000), VERSIONS.init)
    identity = txn_messages.ProducerIdentity("x", issued.producer_id, issued.producer_epoch)
    send(txn_messages.add_partitions(identity, [ORDERS]), VERSIONS.add)
    batch = requests.batch_request(identity, 0, ORDERS, [Record(0, lab.now_ms, key, value)])
    lab.admin.retry(lambda: _checked(lab.admin.node(lab.admin.leader(ORDERS)), batch, 9))
    return lambda: (send(requests.end_request(identity, commit=False), VERSIONS.end), lab.sleep(1))


# -- the choice of records


@pytest.mark.parametrize("choice", ["--key alice", "--offsets 1", "--where \"_value like '%Lantern%'\""])
def test_a_preview_changes_nothing_and_an_erasure_only_the_match(lab, choice):
    write_three(lab)

    preview = lab.ok(f"erase orders {choice}")
    assert (preview.lines[1].split(), bool(copies(lab))) == (["orders", "0", "1", "matched", "1"], True)
    erased = lab.ok(f"erase orders {choice} --execute")

    assert (copies(lab), offsets(lab)) == ([], [0, 2])
    assert "Confirmed" in erased.out and "mirrors" in erased.out and "alice" not in erased.out + erased.err
    assert "Nothing matched" in lab.ok(f"erase orders {choice} --execute").out


@pytest.mark.parametrize(
    ("choice", "wanted", "other"),
    [
        ("7 --key-decoder long", pack(">q", 7), pack(">q", 8)),
        ("al --key-decoder time-window:string", b"al" + pack(">q", 1000), b"bo" + pack(">q", 1000)),
        ("""'{"b": 2, "a": 1}'""", b'{"a":1,"b":2}', b'{"a":1,"b":3}'),
        ("7", b"7", b"7.0"),
    ],
)
def test_a_key_matches_in_its_decoded_form(lab, choice, wanted, other):
    write(lab, (other, b""), (wanted, b""), (None, b""))

    assert matches(lab, f"erase orders --key {choice}") == [[1, 1]]


def test_a_key_that_is_no_text_is_not_taken_for_another_customer(lab):
    write(lab, (pack(">q", 7), b""), (b"7", SECRET))

    outcome = lab.run("erase orders --key 7 --execute")

    assert (outcome.code, offsets(lab)) == (1, [0])
    assert "orders:0@0" in outcome.err and "--key-decoder" in outcome.err and "Confirmed" not in outcome.out
    lab.ok("erase orders --key 7 --key-decoder raw --execute")


def test_a_condition_may_use_a_field_that_only_later_records_have(lab):
    write(lab, (None, b'{"n": 1}'))
    begin_transaction(lab, None, b'{"n": 2, "email": "a"}')()  # A transactional batch is judged by itself.
    write(lab, (None, b'{"email": "b"}'))

    assert matches(lab, "erase orders --where \"email = 'a' or n = 1\"") == [[0, 1]]


@pytest.mark.parametrize(
    ("value", "condition", "complaint"),
    [
        (b"no JSON", "n = 1", "orders:0@1"),
        (b'{"n": 2}', "m = 1", "does not fit"),
        (b'{"N": 1}', "n = 1", "was not tested"),
    ],
)
def test_a_condition_that_cannot_judge_all_records_fails(lab, value, condition, complaint):
    write(lab, (None, b'{"n": 0}'), (None, value))

    outcome = lab.run(["erase", "orders", "--where", condition, "--execute"])

    assert (outcome.code, complaint in outcome.err) == (1, True), outcome
    lab.ok("erase orders --where \"_key = 'k' or _value like '%x%'\" --execute")


def test_more_ranges_than_the_cluster_takes_at_once_are_erased_in_rounds(lab, monkeypatch):
    monkeypatch.setattr(cluster, "RANGES_MAX", cluster.PARTITION_WEIGHT_MIN)
    write(lab, *[(b"alice", SECRET), (b"bob", b"")] * (2 * cluster.RANGES_MAX + 1))

    lab.ok(f"{ALICE} --execute")

    assert (copies(lab), len(offsets(lab))) == ([], 2 * cluster.RANGES_MAX + 1)
    assert lab.ok("erase --status -o json").objects[0]["erasures"] == 3


def test_a_run_ends_if_pending_erasures_of_other_partitions_fill_a_round(three, monkeypatch):
    monkeypatch.setattr(cluster, "ROUND_RANGES_MAX", cluster.PARTITION_WEIGHT_MIN)
    three.ok("topic create events -p 2")
    for partition in range(2):
        write_three(three, topic="events", partition=partition)
    three.cluster.kill(3)
    three.sleep(15)
    assert three.run("erase events:0 --key alice --execute --timeout 3").code == 1

    outcome = three.run("erase events:1 --key alice --execute --timeout 3")

    assert (outcome.code, "events-1 have to wait" in outcome.err) == (1, True), outcome


@pytest.mark.parametrize("choice", ["--purged", "--key alice"])
def test_the_bytes_before_the_start_of_a_log_are_erased_unseen(lab, choice):
    write_three(lab)
    lab.ok("topic delete-records orders --before 2 --execute")
    assert copies(lab)

    lab.ok(f"erase orders {choice} --execute")

    assert (copies(lab), offsets(lab)) == ([], [2])


# -- what is left


def test_a_match_in_an_open_transaction_is_erased_after_its_abort(lab):
    write_three(lab)
    abort = begin_transaction(lab, b"alice", SECRET)

    outcome = lab.run(f"{ALICE} --execute")
    assert (outcome.code, "open at offset 3" in outcome.err, offsets(lab)) == (1, True, [0, 2])
    abort()
    lab.ok(f"{ALICE} --execute")

    assert copies(lab) == []


def test_an_open_transaction_without_a_match_is_no_obstacle(lab):
    write_three(lab)
    begin_transaction(lab, b"bob", b"open")

    lab.ok(f"{ALICE} --execute")

    assert copies(lab) == []


def test_no_run_succeeds_until_a_stopped_broker_is_back(three):
    write_three(three)
    three.cluster.kill(3)
    three.sleep(15)

    for line in ("erase orders --key nobody --execute", f"{ALICE} --execute", f"{ALICE} --execute", "erase --status"):
        outcome = three.run(f"{line} --timeout 3")
        assert (outcome.code, "broker 3" in outcome.out + outcome.err) == (1, True), outcome
    three.cluster.up(3)
    three.wait_until(lambda: three.cluster.ready)
    three.ok(f"{ALICE} --execute")

    assert copies(three) == []
    assert "confirmed" in three.ok("erase --status").out


@pytest.mark.parametrize("discard", ["topic delete orders", "topic alter orders -c retention.ms=1"])
def test_the_trash_is_named_and_not_edited(lab, discard):
    write_three(lab)
    lab.ok(discard)
    lab.sleep(400)
    lab.ok("topic create orders -p 1 --if-not-exists")

    outcome = lab.run(f"{ALICE} --execute")
    assert (outcome.code, bool(copies(lab))) == (1, True)
    lab.ok(next(part for part in outcome.err.split("`") if "trash empty" in part).removeprefix("odradek "))
    lab.ok(f"{ALICE} --execute")

    assert copies(lab) == []


def test_a_deleted_topic_is_refused_with_the_command_that_empties_its_trash(lab):
    write_three(lab)
    lab.ok("topic delete orders")

    outcome = lab.run(f"{ALICE} --execute")

    assert (outcome.code, bool(copies(lab))) == (1, True)
    lab.ok(next(part for part in outcome.err.split("`") if "trash empty" in part).removeprefix("odradek "))
    assert "trash" not in lab.run(f"{ALICE} --execute").err


# -- compacted topics


def test_a_compacted_key_gets_one_tombstone_wherever_it_is(three):
    three.ok("topic create people -p 3 -c cleanup.policy=compact")
    write_three(three, topic="people", partition=0)
    write_three(three, topic="people", partition=2)

    assert "the key itself remains" in three.ok("erase people --key alice --execute").out
    three.ok("erase people --key alice --execute")

    read = three.ok(["consume", "people", "-e", "-f", "%k %p %o\n"]).lines
    assert (copies(three), len(read)) == ([], 6)
    assert sorted(line for line in read if line.startswith("alice ")) == ["alice 0 3", "alice 2 3"]


def test_an_absent_key_gets_no_tombstone(lab):
    lab.ok("topic create people -p 1 -c cleanup.policy=compact")
    write_three(lab, topic="people")

    lab.ok("erase people --key carol --execute")

    assert offsets(lab, "people") == [0, 1, 2]


def test_a_user_who_may_not_erase_writes_no_tombstone(monkeypatch):
    lab = ToolLab(monkeypatch, 1, users=["eve"])
    lab.ok("topic create people -p 1 -c cleanup.policy=compact")
    write_three(lab, topic="people")
    lab.allow("eve", "READ TOPIC people", "WRITE TOPIC people", "DESCRIBE_CONFIGS TOPIC people")

    assert lab.run("erase people --key alice --execute", "eve").code == 1
    assert offsets(lab, "people") == [0, 1, 2]
    lab.allow("eve", "DELETE TOPIC people")
    lab.ok("erase people --key alice --execute", "eve")


# -- refusals


def test_what_cannot_be_erased_is_refused_before_any_change(lab, tmp_path):
    write_three(lab)
    lab.ok("topic create people -p 2 -c cleanup.policy=compact")
    lab.ok("topic create ledger -c deletion.protection=true")
    begin_transaction(lab, None, b"")
    (tmp_path / "client").write_text("read.only=true\n")
    refusals = {
        "orders people --where true": (1, "by --key"),
        "orders ledger --key alice": (1, "deletion.protection"),
        "orders __transaction_state --key alice": (1, "internal"),
        "orders absent --key alice": (1, "absent"),
        "orders --offsets 1,4": (1, "no offset 4"),
        "orders people --offsets 1": (2, "one partition"),
        "orders --offsets 2-1": (2, "range"),
        "orders --where 'true; select 1'": (2, "--where"),
        "orders": (2, "--key"),
        f"orders --key alice -b {lab.brokers} --command-config {tmp_path}/client": (1, "read-only"),
    }
    for line, (code, words) in refusals.items():
        outcome = lab.run(f"erase {line} --execute")
        assert (outcome.code, words in outcome.err) == (code, True), (line, outcome)
    assert offsets(lab) == [0, 1, 2]


# -- backups


def test_an_incremental_backup_links_nothing_from_before_an_erasure(lab, tmp_path):
    write_three(lab)
    write(lab, (b"bob", b"a last batch that stays as it is"))
    lab.ok(f"backup {tmp_path}/1")
    lab.ok(f"{ALICE} --execute")

    lab.ok(f"backup {tmp_path}/2 --since {tmp_path}/1")
    lab.ok(f"backup {tmp_path}/3 --since {tmp_path}/2")

    assert [copies_in(tmp_path / name) for name in "123"] == [1, 0, 0]
    assert [bool(read_manifest(tmp_path / name).topics["orders"].logs[0].parts) for name in "23"] == [False, True]


def test_a_backup_is_erased_from_without_changing_the_one_that_shares_its_files(lab, tmp_path):
    write_three(lab)
    lab.ok(f"backup {tmp_path}/1")
    write(lab, (b"alice", SECRET))
    lab.ok(f"backup {tmp_path}/2 --since {tmp_path}/1")

    outcome = lab.ok(f"{ALICE} --backup {tmp_path}/2 --execute")

    assert (copies_in(tmp_path / "1"), copies_in(tmp_path / "2"), len(offsets(lab))) == (1, 0, 4)
    assert outcome.out.count("still links") == 1
    assert "still links" not in lab.ok(f"{ALICE} --backup {tmp_path}/1 --execute").out
    lab.ok(f"restore {tmp_path}/2 --prefix r.")
    write(lab, (b"bob", b"new"), topic="r.orders")
    assert offsets(lab, "r.orders") == [0, 2, 4]


@pytest.mark.parametrize("step", ["rewrite_without", "write_manifest", "rmtree"])
def test_a_backup_is_whole_after_an_interruption_and_a_second_run_cleans_it(lab, tmp_path, monkeypatch, step):
    def interrupt(*arguments):
        raise KeyboardInterrupt

    write_three(lab)
    lab.ok(f"backup {tmp_path}")
    with monkeypatch.context() as patch:
        patch.setattr(backup, step, interrupt)
        assert lab.run(f"{ALICE} --backup {tmp_path} --execute").code != 0
    lab.ok(f"restore {tmp_path} --verify")

    lab.ok(f"{ALICE} --backup {tmp_path} --execute")

    assert copies_in(tmp_path) == 0
    lab.ok(f"restore {tmp_path} --verify")


def test_one_erasure_at_a_time_changes_a_backup_and_leaves_no_lock_behind(lab, tmp_path):
    write_three(lab)
    lab.ok(f"backup {tmp_path}")
    with backup.exclusive(tmp_path):
        for _ in range(2):  # A refused run must not remove the lock.
            assert "another erasure" in lab.run(f"{ALICE} --backup {tmp_path} --execute").err

    lab.ok(f"{ALICE} --backup {tmp_path} --execute")

    assert not list(tmp_path.glob("*.lock"))


def test_a_damaged_file_of_a_backup_is_reported_and_kept(lab, tmp_path):
    write_three(lab)
    lab.ok(f"backup {tmp_path}")
    (file,) = tmp_path.glob("*/0.log")
    file.write_bytes(file.read_bytes() + b"x")

    outcome = lab.run(f"{ALICE} --backup {tmp_path} --execute")

    assert (outcome.code, "damaged" in outcome.err, copies_in(tmp_path)) == (1, True, 1)
