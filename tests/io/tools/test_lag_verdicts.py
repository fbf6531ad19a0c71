"""The verdict on series of readings, with the coordinator's facts and by polling alone. Time is simulated."""

import pytest

from odradek.io.client import Client, Cluster, Topic, TopicPartition
from odradek.io.client.admin.groups import Group, Member
from odradek.io.client.admin.offsets import EARLIEST, offsets_on
from odradek.io.client.admin.topics import grow_topic
from odradek.io.client.fetcher import fetch_batches
from odradek.io.client.member import GroupMember
from odradek.io.tools.lag import burrow, reading
from odradek.io.tools.lag.ages import Age
from odradek.io.tools.lag.judge import CRASH_LOOP_ENDS_MS, FIRST_INTERVAL_MS
from odradek.io.tools.lag.monitor import Monitor, judged
from odradek.io.tools.lag.reading import Reading
from odradek.io.tools.lag.verdict import Status, Verdict
from odradek.io.tools.lag.window import BACKLOG_COMMITS_MAX, WINDOW
from tests.io.web.console.console_scene import record, topic, write
from tests.support.lab_cluster import LabCluster
from tests.support.lab_sockets import connect, hide_node_state, wall_ms

PARTITION = TopicPartition("t", 0)
READING_MS = 10_000
MINUTE_MS = 60_000

# By polling alone, as against Apache Kafka ----------------------------------------------------------------------------


def polled(series, age_at=lambda offset: Age()):
    """The verdicts on readings, each of which is an offset, the end of the log, and the id of a member or None."""
    cluster, report, verdicts = Cluster("id", 1, {}, {"t": Topic("t", b"", False, (), 0)}), None, []
    for number, (offset, end, member) in enumerate(series):
        members = (Member(member, None, "app", "/host", (PARTITION,)),) if member else ()
        group = Group("g", "Stable" if member else "Empty", "", "", members)
        offsets = {"g": {PARTITION: offset}}
        seen = Reading(number * READING_MS, cluster, {"g": group}, offsets, {}, {PARTITION: end})
        report = judged(report, seen, {("g", PARTITION): age_at(offset)})
        verdicts.append(report.groups["g"].partitions[PARTITION].verdict)
    return verdicts


def by(member, readings):
    return [(offset, end, member) for offset, end in readings]


WORKING = by("a", [(n, 1000) for n in range(12)])
UNEVEN_LAGS = (305, 311, 317, 323, 329, 314, 320, 326, 332, 338, 325, 334, 343, 351, 360, 347, 355)
LONG = range(BACKLOG_COMMITS_MAX)

SERIES = {
    "a large lag that stays": (by("a", [(100 * n, 100 * n + 10**6) for n in range(20)]), Verdict.KEEPS_UP),
    "a lag that shrinks": (by("a", [(100 * n, 50 * n + 10**6) for n in range(20)]), Verdict.KEEPS_UP),
    "a lag that grows": (by("a", [(50 * n, 100 * n + 1) for n in range(20)]), Verdict.FALLS_BEHIND),
    "a lag that grows in bursts": (
        by("a", [(90 * n, 500 * (n // 5 + 2)) for n in LONG]),
        Verdict.FALLS_BEHIND,
    ),
    "a lag that keeps growing in uneven steps": (
        by("a", [(12 * n, 12 * n + lag) for n, lag in enumerate(UNEVEN_LAGS)]),
        Verdict.FALLS_BEHIND,
    ),
    "a lag that is steady after a step": (
        by("a", [(n, n + (900 if n > 150 else 500)) for n in LONG]),
        Verdict.KEEPS_UP,
    ),
    "a lag that wavers": (by("a", [(100 * n, 100 * n + 5000 + n * 37 % 90) for n in LONG]), Verdict.KEEPS_UP),
    "a crawl after a steady lag": (
        by("a", [(100 * n, 100 * n + 5000 + n * 37 % 90) for n in range(19)] + [(1801, 7500)]),
        Verdict.TOO_EARLY,
    ),
    "an offset beyond the end": (by("a", [(100_040, 128)]), Verdict.BEYOND_END),
    "offsets of another cluster": (by(None, [(100_040, 128)]), Verdict.STOPPED_BEYOND_END),
    "readings that drift against commits": (by("a", [(99 * n, 100 * n + 1) for n in range(20)]), Verdict.KEEPS_UP),
    "an idle topic": (by("a", [(5, 5)] * 30), Verdict.KEEPS_UP),
    "the first record after a quiet night": (by("a", [(5, 5)] * 30 + [(5, 6)]), Verdict.KEEPS_UP),
    "a new group": (by("a", [(5, 9)] * (WINDOW - 1)), Verdict.TOO_EARLY),
    "no progress": (by("a", [(5, 9)] * WINDOW), Verdict.STUCK),
    "no member": (by(None, [(5, 9)] * WINDOW), Verdict.STOPPED),
    "a member that commits seldom": (by("a", [(n // 15 * 15, n + 1) for n in range(59)]), Verdict.KEEPS_UP),
    "seldom commits without a member": (by(None, [(n // 15 * 15, n + 1) for n in range(59)]), Verdict.KEEPS_UP),
    "a reset": (by("a", [(50, 50), (10, 50), (20, 50)]), Verdict.REWOUND),
    "a reset that was made up for": (by("a", [(50, 50), (10, 50), (50, 60)]), Verdict.KEEPS_UP),
    "a stall after an outage": (WORKING + by(None, [(11, 1000)] * 99) + by("b", [(12, 1000)] * WINDOW), Verdict.STUCK),
    "a stall after a stall": (WORKING + by("a", [(11, 1000)] * 99 + [(12, 1000)] * WINDOW), Verdict.STUCK),
    "a stall that a restart does not end": (
        WORKING + by("a", [(11, 1000)] * 20) + [(11, 1000, "b")],
        Verdict.STILL_STUCK,
    ),
    "a reset of a stopped group": (WORKING + by(None, [(11, 1000)] * 99 + [(12, 1000)] * WINDOW), Verdict.STOPPED),
    "a reset of a group without members": (by(None, [(1, 9)] * 99 + [(2, 9)] * WINDOW), Verdict.STOPPED),
    "the start of a nightly job": (WORKING + by(None, [(11, 1000)] * 99) + [(11, 1000, "b")], Verdict.TOO_EARLY),
    "a crash loop": (WORKING + [(11, 1000, f"b{n}" if n % 4 == 1 else None) for n in range(20)], Verdict.CRASH_LOOP),
    "a stall on a quiet topic": (by("a", [(n // 99, n // 99) for n in range(400)] + [(4, 5)] * WINDOW), Verdict.STUCK),
}


@pytest.mark.parametrize("case", SERIES)
def test_the_verdict_by_polling_on(case):
    readings, expected = SERIES[case]

    assert polled(readings)[-1] is expected


@pytest.mark.parametrize(("markers", "verdict"), [(1, Verdict.KEEPS_UP), (0, Verdict.FALLS_BEHIND)])
def test_a_member_that_stops_before_the_marker_of_each_growing_burst_keeps_up(markers, verdict):
    series = by("a", [(10 * n * n - 1, 10 * (n + 1) ** 2) for n in range(1, 20)])

    assert polled(series, lambda offset: Age(offset=offset + markers))[-1] is verdict


# With the nodes' facts ------------------------------------------------------------------------------------------------


class Scene:
    """A node with the topic `t`, and a consumer of the group `g`."""

    def __init__(self, monkeypatch):
        monkeypatch.setattr("odradek.io.client.member.SESSION_TIMEOUT_MS", 30 * MINUTE_MS)
        self.cluster = LabCluster(1, connections_max_idle_ms=str(2 * FIRST_INTERVAL_MS))
        self.admin = connect(monkeypatch, self.cluster)
        self.app = Client(self.admin.cluster_name, client_id="app")
        topic(self.admin, "t")

    def write(self, count=1):
        write(self.admin, "t", [record(b"x", ms=wall_ms(self.cluster))] * count)

    def join(self):
        member = GroupMember(self.app, "g", ("t",))
        member.join()
        return member

    def fetch(self, offset):
        fetch_batches(self.app.node(self.app.leader(PARTITION)), PARTITION, offset, 1000)

    def wait(self, ms):
        self.cluster.run(ms)

    def first_look(self):
        """The group at the first reading of a new monitor."""
        return Monitor(interval_s=READING_MS / 1000).poll(self.admin).groups["g"]

    def watch(self, step):
        """The group after `WINDOW` readings, before each of which `step` gets the reading's number."""
        monitor = Monitor(interval_s=READING_MS / 1000)
        for number in range(WINDOW + 1):
            step(number)
            group = monitor.poll(self.admin).groups["g"]
            self.wait(READING_MS)
        return group


@pytest.fixture
def scene(monkeypatch):
    return Scene(monkeypatch)


def test_a_first_reading_knows_the_commit_interval(scene):
    member = scene.join()
    for offset in (1, 2):
        scene.write()
        scene.wait(5 * MINUTE_MS)
        member.commit({PARTITION: offset})
    scene.write()

    scene.wait(9 * MINUTE_MS)
    assert scene.first_look().status is Status.OK
    scene.wait(2 * MINUTE_MS)
    assert scene.first_look().stalled_partitions == 1


@pytest.mark.parametrize(("crashes", "verdict"), [(1, Verdict.STOPPED), (2, Verdict.CRASH_LOOP)])
def test_a_first_reading_knows_of_members_that_have_come_and_gone(scene, crashes, verdict):
    scene.write(5)
    scene.admin.commit("g", {PARTITION: 3})
    for _ in range(crashes):
        scene.wait(5 * MINUTE_MS)
        scene.join().leave()
    scene.wait(2 * MINUTE_MS)

    assert scene.first_look().worst.verdict is verdict
    scene.wait(CRASH_LOOP_ENDS_MS)
    assert scene.first_look().worst.verdict is Verdict.STOPPED


def test_runs_of_a_job_that_found_nothing_to_read_are_no_crash_loop(scene):
    scene.write(3)
    scene.admin.commit("g", {PARTITION: 3})
    for _ in range(3):
        scene.wait(MINUTE_MS)
        scene.join().leave()
    scene.wait(1000)
    scene.write()
    scene.wait(2 * MINUTE_MS)

    assert scene.first_look().worst.verdict is Verdict.STOPPED


def test_a_group_whose_only_member_has_no_partition_is_not_ok(scene):
    GroupMember(scene.app, "g", ("misspelt",)).join()

    assert scene.first_look().verdict is Verdict.IDLE_MEMBERS


def test_an_offset_behind_an_open_transaction_is_not_beyond_the_end(scene, monkeypatch):
    scene.write(3)
    scene.admin.commit("g", {PARTITION: 3})
    monkeypatch.setattr(
        reading,
        "offsets_on",
        lambda link, wanted, stable: offsets_on(link, dict.fromkeys(wanted, EARLIEST) if stable else wanted),
    )

    assert Monitor(stable=True).poll(scene.admin).groups["g"].status is Status.OK


def test_without_the_nodes_facts_a_group_that_never_commits_is_unknown(scene, monkeypatch):
    hide_node_state(monkeypatch)
    scene.join()

    group = scene.watch(lambda number: scene.write())

    assert (group.status, group.worst.verdict) == (None, Verdict.FETCHES_UNKNOWN)


def test_a_member_that_commits_the_offset_of_its_last_record_only_warns_while_that_is_the_last(scene):
    member = scene.join()
    scene.write(3)
    scene.wait(1000)
    member.commit({PARTITION: 2})

    assert scene.watch(lambda number: scene.fetch(3)).worst.verdict is Verdict.LAST_RECORD_LEFT
    scene.write()
    assert scene.watch(lambda number: scene.fetch(4)).worst.verdict is Verdict.DOES_NOT_COMMIT


def test_a_new_coordinator_gives_a_member_that_fetches_time_to_commit(scene):
    scene.write(3)
    scene.admin.commit("g", {PARTITION: 1})
    scene.cluster.kill(1)
    scene.cluster.up(1)
    scene.cluster.run(MINUTE_MS, lambda: scene.cluster.ready)
    member = scene.join()

    assert scene.watch(lambda number: scene.fetch(3)).worst.verdict is Verdict.INTERVAL_UNKNOWN
    for _ in range(FIRST_INTERVAL_MS // (5 * MINUTE_MS)):
        scene.wait(5 * MINUTE_MS)
        member.beat()
    scene.fetch(3)
    assert scene.first_look().worst.verdict is Verdict.DOES_NOT_COMMIT


def test_a_partition_that_no_member_has_is_a_stall_but_a_former_topic_is_not(scene):
    topic(scene.admin, "former", [record(b"x", ms=1)] * 9)
    former, added = TopicPartition("former", 0), TopicPartition("t", 1)
    scene.admin.commit("g", {former: 1})
    scene.admin.delete_records({former: 5}).checked()
    member = scene.join()
    group = scene.watch(lambda number: None)
    assert (group.status, group.lost, burrow.group_status(group)) == (Status.OK, 0, Status.ERR)

    grow_topic(scene.admin, "t", 2)
    scene.admin.forget()
    write(scene.admin, "t", [record(b"x", ms=1)] * 2, partitions=2)
    member.commit({PARTITION: 1})

    group = scene.watch(lambda number: None)
    assert (group.worst.place, group.worst.verdict, group.stalled_partitions) == (added, Verdict.UNASSIGNED, 1)
