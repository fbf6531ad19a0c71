"""The lag monitor against a real broker."""

import json
import re
from time import time
from urllib.parse import quote

import pytest
from confluent_kafka import Producer

from odradek.io.base.advice import recommended_commands
from odradek.io.cli.manage import lag_status as glance
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import Member, commit
from odradek.io.client.member import GroupMember
from odradek.io.testing import Broker
from odradek.io.tools.causes.sentences import records_behind_transaction
from odradek.io.tools.lag import ages, burrow
from odradek.io.tools.lag.metrics import exposition
from odradek.io.tools.lag.monitor import Monitor, judged
from odradek.io.tools.lag.reading import read
from odradek.io.tools.lag.verdict import Status, Verdict
from odradek.io.tools.lag.window import WINDOW
from tests.support.scraping import get, parsed, scrape, status_under
from tests.support.waiting import wait_until


@pytest.fixture
def behind(odradek, client, name):
    """Partition 1 of the topic has records with the times 1000, 2000, … ms; the group has read two of five."""
    odradek.ok("topic", "create", name, "-p", 2, "-c", "retention.ms=-1")
    odradek.ok("produce", name, "-p", 1, "-f", "%T %v\\n", stdin=b"1000 a\n2000 b\n3000 c\n4000 d\n5000 e\n")
    commit(client, name, {TopicPartition(name, 1): 2})
    return TopicPartition(name, 1)


def test_the_age_is_that_of_the_first_unread_record_that_still_exists(odradek, client, name, behind):
    monitor = Monitor(only=[name])
    report = monitor.poll(client)
    assert report.groups[name].seconds == (report.reading.at_ms - 3000) / 1000

    odradek.ok("topic", "delete-records", f"{name}:1", "--before", 4, "--execute")
    report = monitor.poll(client)
    assert report.groups[name].seconds == (report.reading.at_ms - 5000) / 1000
    assert report.groups[name].partitions[behind].lost == 2


def test_a_record_from_the_future_has_the_age_0(odradek, client, name, behind):
    odradek.ok("produce", name, "-p", 1, "-f", "%T %v\\n", stdin=b"%d f\n" % ((time() + 3000) * 1000))
    commit(client, name, {behind: 5})
    group = Monitor().poll(client).groups[name]
    assert (group.lag, group.seconds) == (1, 0)


def test_lookups_are_bounded_and_take_turns(client, name, behind, monkeypatch):
    monkeypatch.setattr(ages, "LOOKUPS_MAX", 1)
    commit(client, f"{name}2", {behind: 3})
    monitor = Monitor(only=[name, f"{name}2"])
    known = [sum(group.seconds is not None for group in monitor.poll(client).groups.values()) for _ in range(2)]
    assert known == [1, 2]


def test_a_share_group_is_judged_by_its_start_offset_because_its_lag_wavers(client, name, behind):
    reading, report, verdicts = read(client, [name]), None, set()

    for number in range(WINDOW):
        wavering = {name: {behind: 2 + (number + 1) % 2}}
        report = judged(report, reading._replace(commits=wavering, shares={name: {behind: 1}}), {})
        verdicts.add(report.groups[name].partitions[behind].status)

    assert verdicts == {None, Status.STOP}


def test_what_cannot_be_read_keeps_its_values_and_what_is_deleted_goes(client, name, behind):
    report = Monitor(only=[name]).poll(client)
    without = report.reading._replace(groups={}, commits={})

    for reading in (without._replace(all_groups=False), report.reading._replace(ends={})):
        group = judged(report, reading, {}).groups[name]
        assert group.partitions == {
            behind: report.groups[name].partitions[behind]._replace(is_stale=True, verdict=Verdict.UNREADABLE)
        }
        assert (group.status, group.total_lag, bool(group.unreadable)) == (None, None, True)
    assert judged(report, without, {}).groups == {}


def test_a_group_is_not_shown_as_ok_if_its_partition_cannot_be_read(client, name, behind):
    report = judged(None, Monitor(only=[name]).poll(client).reading._replace(ends={}), {})

    assert glance.of_groups(report)[1][0][3:] == (None, None, None, f"{behind}: {Verdict.UNREADABLE.text}")
    assert glance.of_partitions(report)[1] == [(name, *behind, 2, None, None, None, None, Verdict.UNREADABLE.text)]


def test_the_commands_tell_a_stopped_group_from_a_stalled_one(odradek, at_broker, name, behind):
    rows = odradek.ok("group", "list", "--status", "--watch", 0.01, "-o", "json").objects
    row = next(row for row in rows if row["group"] == name)
    assert (row["status"], row["lag"]) == ("ERR", 3)
    assert row["why"].startswith(f"{behind} STOP")

    with Client(at_broker.bootstrap_servers) as own:
        member = GroupMember(own, name, [name])
        member.join()
        assert odradek.ok("group", "describe", name, "--status", "--watch", 0.01).lines[1].split()[7] == "STALL"
        member.leave()
    assert odradek("group", "describe", f"{name}-not", "--status").code == 1


def test_metrics_and_paths_keep_any_name_of_a_group_as_text(client, name, behind):
    group = f'{name}/"}} \\\nü'
    commit(client, group, {behind: 1})
    report = Monitor().poll(client)

    found = parsed(exposition(report))
    assert found[f"kafka_consumergroup_lag{{consumergroup={group},partition=1,topic={name}}}"] == 4
    assert found[f"kafka_consumergroup_lag{{consumergroup={group},partition=0,topic={name}}}"] == -1
    assert found[f"kafka_consumergroup_lag_sum{{consumergroup={group},topic={name}}}"] == 4
    assert found[f"kafka_topic_partition_current_offset{{partition=1,topic={name}}}"] == 5
    code, body = burrow.answer(report, f"/v3/kafka/local/consumer/{quote(group, safe='')}")
    assert [row["current-lag"] for row in body["topics"][name]] == [0, 4]


def test_the_monitor_serves_burrows_api_and_reports_an_outage(odradek, spawned):
    with Broker() as broker:
        at = ("-b", broker.bootstrap_servers)
        odradek.ok("produce", "t", *at, stdin=b"a\nb\nc\n")
        odradek.ok("consume", "t", "-g", "g", "-n", 1, *at)
        process = spawned("lag", "--listen", "0", "--interval", "0.05", "--timeout", "10", "--allow-host=Lag", *at)
        port = int(re.findall(rb":(\d+),", process.stdout.readline())[0])

        def page(path):
            return json.loads(get(port, f"/v3/kafka{path}")[1])

        wait_until(lambda: page("/local/consumer/g/status")["status"]["status"] == "ERR", "a verdict")
        assert page("")["clusters"] == ["local"]
        assert page("/local")["module"]["servers"] == [broker.bootstrap_servers]
        assert "t" in page("/local/topic")["topics"]
        assert page("/local/topic/t")["offsets"] == [3]
        assert page("/local/topic/t/consumers")["consumers"] == page("/local/consumer")["consumers"] == ["g"]
        worst = page("/local/consumer/g/lag")["status"]["maxlag"]
        assert (worst["status"], worst["current_lag"], worst["end"]["offset"]) == ("STOP", 2, 1)
        assert page("/local/consumer/x/lag")["status"]["status"] == "NOTFOUND"
        assert get(port, "/v3/kafka/other")[0] == get(port, "/v3/kafkas")[0] == 404
        assert scrape(port)["burrow_kafka_consumer_status{cluster=local,consumer_group=g}"] == Status.ERR
        assert [status_under(host, port) for host in ("lag:1", "rebound.example")] == [200, 403]
        assert "choose another address" in odradek("lag", "--listen", port, *at).err

        broker.kill()
        wait_until(lambda: get(port, "/metrics")[0] == 503, "the outage")
        assert get(port, "/burrow/admin") == (200, "GOOD")
        broker.start()
        wait_until(lambda: get(port, "/burrow/admin/ready") == (200, "READY"), "the recovery")
        process.terminate()
        assert process.wait(60) == 0
        assert b"verdict changed" in process.stderr.read()


def test_markers_and_aborted_records_at_the_end_are_no_reason_for_an_alarm(client, name, transact):
    transact(b"read")
    transact(b"aborted", end="abort")
    commit(client, name, {TopicPartition(name, 0): 1})
    monitor = Monitor(only=[name])
    wait_until(lambda: monitor.poll(client).groups[name].lag == 3, "the markers")

    group = [monitor.poll(client) for _ in range(WINDOW)][-1].groups[name]
    assert (group.status, group.seconds) == (Status.OK, 0)
    transact(b"unread")
    wait_until(lambda: monitor.poll(client).groups[name].status is Status.ERR, "the verdict")


def test_an_assigned_partition_without_a_commit_counts_from_the_start_of_its_log(odradek, client, name, behind):
    commit(client, name, {behind: 5})
    odradek.ok("produce", name, "-p", 0, stdin=b"a\nb\nc\n")
    reading, place = read(client, [name]), TopicPartition(name, 0)
    member = Member(**{**dict.fromkeys(Member._fields, ""), "assigned": (place, behind)})
    reading = reading._replace(
        groups={name: reading.groups[name]._replace(state="Stable", members=(member,))}, activity={}
    )

    report = None
    for _ in range(WINDOW):
        report = judged(report, reading, {})
    assert glance.of_groups(report)[1][0][3:] == (3, None, None, Verdict.FETCHES_UNKNOWN.text)
    assert glance.of_partitions(report)[1][0][1:6] == (*place, None, 3, 3)
    assert f'kafka_consumergroup_lag_sum{{consumergroup="{name}",topic="{name}"}} 3\n' in exposition(report)

    arrived = reading._replace(starts={**reading.starts, place: 1}, ends={**reading.ends, place: 4})
    report = judged(report, arrived, {})
    assert (report.groups[name].lag, report.groups[name].worst.status) == (3, Status.STALL)

    report = judged(report, arrived._replace(commits={name: {place: 4, behind: 5}}), {})
    assert (report.groups[name].lag, report.groups[name].status) == (0, Status.OK)


def test_a_group_behind_an_open_transaction_has_an_age_and_is_not_blamed(odradek, cli_broker, client, name, behind):
    brokers, monitor = cli_broker.bootstrap_servers, Monitor(only=[name])
    producer = Producer({"bootstrap.servers": brokers, "transactional.id": name, "log_level": 0})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce(name, b"open", partition=1, timestamp=6000)
    assert producer.flush(30) == 0
    odradek.ok("produce", name, "-p", 1, "-f", "%T %v\\n", "-b", brokers, stdin=b"7000 later\n")
    assert monitor.poll(client).groups[name].worst.age.open_transaction is None, "committed records are unread"

    commit(client, name, {behind: 5})
    for _ in range(WINDOW):
        report = monitor.poll(client)
    waiting = report.groups[name].worst
    assert waiting.seconds == (report.reading.at_ms - 6000) / 1000
    (row,) = odradek("group", "describe", name, "--status", "--watch", 0.1, "-o", "json", "-b", brokers).objects
    assert f"at offset 5 of {behind}: it has the transactional id {name}, which began" in row["why"]
    (command,) = recommended_commands(records_behind_transaction([behind], 5, None, 0).advice)
    assert 5 in [
        listed_row["start_offset"]
        for listed_row in odradek.ok(*command.split()[1:], "-o", "json", "-b", brokers).objects
    ]

    producer.abort_transaction(30)
    wait_until(lambda: monitor.poll(client).groups[name].worst.age.open_transaction is None, "the marker")
    assert monitor.report.groups[name].seconds == (monitor.report.reading.at_ms - 7000) / 1000
