"""The measures of `tests.bench.versus` print their figures. Kafka and 0.11.0 are left out: they are slow to start."""

import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from odradek.io.client import Client
from odradek.io.client.errors import ClientError
from tests.bench.versus import crowd, listings
from tests.bench.versus.__main__ import chosen_options
from tests.bench.versus.brokers import Setup, comparisons, give_turn, start
from tests.bench.versus.production import balanced_roles
from tests.support import go
from tests.support.jvm import jars


def quick_output(*arguments):
    jars()
    called = [sys.executable, "-m", "tests.bench.versus", "--quick", *arguments]
    done = subprocess.run(called, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def tables(output):
    """Yield each table as a list of rows, which map headings to cells."""
    for paragraph in output.split("\n\n"):
        if paragraph.startswith("|"):
            head, _, *rows = (line[2:-2].split(" | ") for line in paragraph.splitlines())
            yield [dict(zip(head, row, strict=True)) for row in rows]


def number(cell):
    return float(cell.split()[0].replace(",", ""))


def test_each_chosen_row_has_a_rate():
    (rows,) = tables(quick_output("--rows", "compacted,librdkafka", "--sides", "sync"))

    loads = [row["load: thousand records/s (µs each)"] for row in rows]
    assert loads == ["produce compacted", "produce librdkafka", "consume librdkafka"]
    assert all(number(row["sync"]) > 0 for row in rows)


def test_production_measures_and_counts_the_records_that_reach_the_group():
    output = quick_output("production", "--rows", "fixed", "--sides", "sync,replicated", "--counts")

    (times, _), (ratios,), (counts, _) = tables(output)
    assert times["fixed: medians"] == "sync"
    assert ratios["fixed: median ratio (range)"] == "sync / replicated"
    assert all(number(times[name]) > 0 for name in ("records/s", "µs/record", "p50 ms"))
    assert all(number(counts[name]) > 0 for name in ("requests", "Produce", "FetchFollower", "OffsetCommit", "steps"))
    assert number(counts["Produce"]) <= number(counts["batches"]) <= 1000
    assert 0 < number(counts["Produce on the fast path, %"]) <= 100
    if "System calls and syncs were not counted" in output:
        assert counts["system calls"] == counts["syncs"] == "not counted"
    else:
        assert number(counts["system calls"]) > number(counts["syncs"]) > 0


def test_each_load_of_many_clients_has_a_rate_a_processor_time_and_a_delay():
    go.built("crowd")

    medians = list(tables(quick_output("crowd", "--sides", "sync,replicated")))[::2]

    for load, rows in zip(crowd.ROWS, medians, strict=True):
        assert [row[f"{load}: medians"] for row in rows] == ["sync", "replicated"]
        assert all(number(row[name]) > 0 for row in rows for name in ("records/s", "µs/record", "p50 ms"))


def test_each_listing_has_a_processor_time():
    medians = list(tables(quick_output("listings", "--sides", "sync")))

    for listing, (row,) in zip(listings.ROWS, medians, strict=True):
        assert row[f"{listing}: medians"] == "sync"
        assert number(row["ms/request"]) > 0


def test_the_imitated_clients_fail_when_the_broker_refuses_their_records(capfd):
    with ExitStack() as stack:
        brokers = {"odradek": start(stack, "odradek", Setup(1, {"message.max.bytes": "100"}))}

        with pytest.raises(SystemExit, match="failed in the command connect"):
            stack.enter_context(crowd.connected(brokers, "odradek", crowd.READERS))

    assert "MESSAGE_TOO_LARGE" in capfd.readouterr().err


def test_a_cluster_serves_only_during_its_turn_and_resumes_with_its_roles():
    with ExitStack() as stack:
        brokers = {"cluster": start(stack, "odradek", Setup(3)), "other": start(stack, "odradek", Setup(1))}
        cluster = brokers["cluster"]
        with cluster.topic(3, {}, replicas=3) as topic:
            roles = balanced_roles(cluster)
            assert (topic, 2) in roles.leader_epochs

            give_turn(brokers, "other")
            # The deadline is longer than the quorum's default timeout, so the nodes would elect another leader.
            with pytest.raises(ClientError), Client(cluster.servers, deadline_s=4) as client:
                client.nodes()

            give_turn(brokers, "cluster")
            with cluster.topic(1, {}, replicas=3):  # The controller has to commit, so any election has happened.
                pass
            resumed = balanced_roles(cluster)
            assert resumed.quorum_epoch == roles.quorum_epoch
            assert roles.leader_epochs.items() <= resumed.leader_epochs.items()


def test_a_side_is_compared_with_kafka_and_with_those_that_sync_as_it_does():
    assert comparisons(["replicated", "compiled-sync", "kafka", "kafka-flush", "0.11.0-sync"]) == [
        ("replicated", "kafka"),
        ("compiled-sync", "kafka"),
        ("compiled-sync", "kafka-flush"),
        ("compiled-sync", "0.11.0-sync"),
        ("0.11.0-sync", "kafka"),
        ("0.11.0-sync", "kafka-flush"),
    ]


def test_a_compiled_side_is_compared_with_the_interpreted_one():
    assert comparisons(["sync", "compiled-sync"]) == [("compiled-sync", "sync")]


@pytest.mark.parametrize("arguments", [["--sides", "compiled-sync"], ["--sides", "sync", "--compiled", "build"]])
def test_a_compiled_side_and_its_build_need_each_other(arguments, capsys):
    with pytest.raises(SystemExit):
        chosen_options(arguments)

    assert "need each other" in capsys.readouterr().err
