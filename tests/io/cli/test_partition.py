"""`odradek partition` against three real nodes."""

import json

import pytest

from tests.support.waiting import wait_until

pytestmark = pytest.mark.usefixtures("at_cluster")
INFINITE = '{"partitions": [{"topic": "t", "partition": Infinity, "replicas": [1]}]}'


def listed(odradek, *options):
    return odradek.ok("partition", "list", "-o", "json", *options).objects


def test_partitions_are_listed_with_leaders_and_replicas(odradek):
    odradek.ok("topic", "create", "seen", "-p", "2", "-r", "3")

    rows = listed(odradek, "seen")
    assert [(row["topic"], row["partition"]) for row in rows] == [("seen", 0), ("seen", 1)]
    assert [sorted(row["replicas"]) for row in rows] == [[1, 2, 3], [1, 2, 3]]
    assert [row["leader"] for row in rows] == [row["replicas"][0] for row in rows]
    assert listed(odradek, "seen:1") == rows[1:]
    assert listed(odradek, "seen", "--unavailable") == listed(odradek, "seen", "--reassigning") == []
    head, first, _ = odradek.ok("partition", "list", "seen").lines
    assert head.split() == ["TOPIC", "PARTITION", "LEADER", "REPLICAS", "ISR", "ADDING", "REMOVING"]
    assert first.split()[:4] == ["seen", "0", str(rows[0]["leader"]), ",".join(map(str, rows[0]["replicas"]))]


def test_a_partition_moves_and_what_it_said_takes_it_back(odradek, tmp_path):
    odradek.ok("topic", "create", "moved", "-r", "1")
    (before,) = listed(odradek, "moved")
    (home,) = before["replicas"]
    others = [node for node in (1, 2, 3) if node != home]
    odradek.ok("produce", "moved", stdin=b"kept\n")

    done = odradek.ok("partition", "reassign", f"moved:0={others[0]},{others[1]}", "--wait")

    assert done.lines[-2:] == [
        "Successfully started partition reassignment for moved-0",
        "Reassignment of partition moved-0 is completed.",
    ]
    (after,) = listed(odradek, "moved")
    assert (after["replicas"], sorted(after["isr"])) == (others, others)
    assert odradek.ok("consume", "moved", "-e").lines == ["kept"]
    rollback = tmp_path / "rollback.json"
    rollback.write_text(done.lines[2])
    odradek.ok("partition", "reassign", "--file", rollback, "--wait")
    assert listed(odradek, "moved") == [before]


@pytest.mark.parametrize(
    "command", ["partition reassign {}:0=1,2,3 --wait", "topic alter {} --replicas 3"], ids=["reassign", "alter"]
)
def test_every_broker_lists_the_new_replicas_when_the_command_returns(odradek, at_cluster, name, command):
    odradek.ok("topic", "create", name, "-r", "1")

    odradek.ok(*command.format(name).split())

    for node in at_cluster.nodes:
        assert sorted(listed(odradek, name, "-b", node.bootstrap_servers)[0]["isr"]) == [1, 2, 3]


def test_a_move_leaves_no_throttle_behind(odradek):
    odradek.ok("topic", "create", "slow", "-r", "1")
    (home,) = listed(odradek, "slow")[0]["replicas"]
    other = home % 3 + 1

    done = odradek.ok("partition", "reassign", f"slow:0={other}", "--throttle", "1000000", "--wait")

    assert done.lines[0] == "The inter-broker throttle limit was set to 1000000 B/s"
    assert done.lines[-1] == "The throttle was removed."
    assert listed(odradek, "slow")[0]["isr"] == [other]
    wait_until(lambda: "throttled" not in odradek.ok("topic", "describe", "slow").out, "the removal of the throttle")


def test_the_preferred_replica_is_elected_once(odradek):
    odradek.ok("topic", "create", "led", "-r", "3")
    (row,) = listed(odradek, "led")
    turned = row["replicas"][::-1]
    odradek.ok("partition", "reassign", f"led:0={','.join(map(str, turned))}", "--wait")

    assert odradek.ok("partition", "elect", "led:0").out == (
        "Successfully completed leader election (PREFERRED) for partition led-0\n"
    )
    wait_until(lambda: listed(odradek, "led")[0]["leader"] == turned[0], "the preferred replica to lead")
    assert odradek.ok("partition", "elect", "led").out == "Valid replica already elected for partitions led-0\n"
    odradek.ok("partition", "elect", "--all")  # Earlier tests have reordered replicas.
    assert (
        odradek.ok("partition", "elect", "--all").out == "Valid replica already elected for partitions of all topics\n"
    )


@pytest.mark.parametrize(
    ("argv", "code", "message"),
    [
        (["reassign", "bad:0=9"], 1, "broker 9, but no such broker is registered"),
        (["reassign", "--cancel", "bad:0"], 1, "NO_REASSIGNMENT_IN_PROGRESS"),
        (["reassign", "bad"], 2, "'bad' is not TOPIC:N=ID,ID…"),
        (["reassign"], 2, "name the reassignment"),
        (["reassign", "bad:0=1", "--throttle", "5"], 2, "--throttle needs a number of at least 1, and --wait"),
        (["elect"], 2, "name the partitions"),
        (["elect", "bad:7"], 2, "topic bad has no partition '7': it has 1"),
        (["list", "absent"], 1, "UNKNOWN_TOPIC_OR_PARTITION"),
    ],
)
def test_what_cannot_be_done_is_one_line(odradek, argv, code, message):
    odradek.ok("topic", "create", "bad", "--if-not-exists")
    done = odradek("partition", *argv)

    assert (done.code, done.out) == (code, "")
    assert message in done.err
    assert done.err.count("\n") == 1


@pytest.mark.parametrize(
    "text", ["", "[]", "{}", json.dumps({"partitions": []}), json.dumps({"partitions": [{}]}), INFINITE]
)
def test_a_file_that_is_no_reassignment_is_refused_by_name(odradek, tmp_path, text):
    path = tmp_path / "plan.json"
    path.write_text(text)
    done = odradek("partition", "reassign", "--file", path)

    assert done.code == 1
    assert str(path) in done.err


def test_a_file_of_moves_is_read_however_an_editor_saves_it(odradek, tmp_path):
    odradek.ok("topic", "create", "saved", "-r", "1")
    path = tmp_path / "plan.json"
    path.write_text(json.dumps({"partitions": [{"topic": "saved", "partition": 0, "replicas": [3]}]}), "utf-8-sig")
    odradek.ok("partition", "reassign", "--file", path, "--wait")
    assert listed(odradek, "saved")[0]["replicas"] == [3]

    path.write_text('{"partitions": [\n {"topic": saved}]}')
    assert "plan.json, line 2: invalid JSON at column 12" in odradek("partition", "reassign", "--file", path).err
