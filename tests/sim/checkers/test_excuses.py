"""Each excuse covers its own fault, does not cover a neighbour or another harm, and ends."""

from contextlib import nullcontext

import attrs
import pytest

from odradek.core.base.offset_ranges import OffsetInterval
from odradek.core.log.files.gap_files import gap_file
from odradek.core.log.partition.log import Log
from odradek.core.metadata.controller_tasks import ControllerTasks
from odradek.core.records.batch import EPOCH_AT, scan
from odradek.core.replica.follower import Follower
from odradek.core.types import MS
from odradek.sim.canaries.scene_builder import TOPIC, Scene
from odradek.sim.checkers import excuses
from odradek.sim.checkers.account import stored
from odradek.sim.checkers.account.last_copies import LastCopies
from odradek.sim.checkers.account.truncations import Truncations
from odradek.sim.checkers.excused_time import EXCUSED, SAMPLED, excused_shares
from odradek.sim.checkers.obligations import damage, five_rules, replication
from odradek.sim.checkers.obligations.deadlines import Scope
from odradek.sim.checkers.obligations.subject import PassedOver
from odradek.sim.checkers.obligations.table import OBLIGATIONS
from odradek.sim.checkers.silences import LOST_QUORUM, silencing_fault
from odradek.sim.run import Run
from odradek.sim.world import Violation
from odradek.sim.world.disk import MISREAD
from odradek.sim.world.disturbances import RESOLVER, SPANS_MAX, Part
from odradek.sim.world.spans import Span, covered_ns, overlaps

SESSION_MS = 9000
NETWORK = {"unreachable", "cut-off", "stalled-leader"}
DIAGNOSES = {"slow-disk", "disk-full", "wrong-clock", *NETWORK}


class Cluster(Run):
    """Three nodes that serve one partition: the active `controller`, a `broker` and its `neighbour`."""

    def __init__(self):
        scene = Scene("1", 3, 600_000)
        scene.configure({"broker.session.timeout.ms": str(SESSION_MS), "broker.heartbeat.interval.ms": "2000"})
        scene.client("plain", gap_ms=400, ops=1000)
        super().__init__(attrs.evolve(scene.plan, beyond=True), hashed=False)
        for host in self.hosts.values():
            host.start()
        self._create_topics()
        self.clients[0].begin(self.program(self.clients[0]))
        self.run_for(2000)
        by_role = sorted(self.hosts.values(), key=lambda host: host.node.broker.metadata.controller is None)
        self.controller, self.broker, self.neighbour = by_role
        self.partition = self.account.evidence.partitions[TOPIC, 0]

    def run_for(self, ms):
        self._pass_time(ms)

    def skip(self, ms):
        """Move the time on without a step of any node."""
        self.world.now += ms * MS

    def record(self, host, part, fault, ms):
        self.world.disturbances.record(host.name, part, fault, self.world.now + ms * MS)

    def cut(self, first, second, ms):
        self.net.block((first.name, second.name), ms, "part")

    def misread(self, host, file):
        with host.disk.around_fault(MISREAD, file):
            pass

    def silence(self):
        hosts = {host.plan.node_id: host for host in self.hosts.values()}
        return silencing_fault(self.broker, self.controller, hosts, elected_at=0)

    def diagnoses(self, host):
        return {name for name in DIAGNOSES if self.impairments.excuse(self.controller, host, name)}

    def subject(self, host):
        return self.obligations._subjects[host.name]


@pytest.fixture
def cluster():
    return Cluster()


SILENCES = {
    "own pause": (lambda run: run.broker.pause(7000), "pause"),
    "own disk": (lambda run: run.record(run.broker, Part.DISK_SPEED, "hung", 7000), "hung"),
    "link with the controller": (lambda run: run.cut(run.controller, run.broker, 7000), "part"),
    "hung controller without a successor": (lambda run: run.controller.pause(7000), LOST_QUORUM),
    "short silence": (lambda run: run.net.block((run.broker.name, "*"), 2500), ""),
    "resolver": (lambda run: run.record(run.broker, Part.NETWORK, RESOLVER, 9000), ""),
    "link with a client": (lambda run: run.net.block((run.broker.name, "c1"), 9000), ""),
    "neighbour's links": (lambda run: run.net.block((run.neighbour.name, "*"), 9000), ""),
    "neighbour's death": (lambda run: run.neighbour.kill(), ""),
}


@pytest.mark.parametrize("name", SILENCES)
def test_only_a_long_silence_of_the_broker_itself_explains_its_expired_session(cluster, name):
    strike, expected = SILENCES[name]
    cluster.skip(SESSION_MS)
    strike(cluster)

    cluster.skip(SESSION_MS)
    assert cluster.silence() == expected
    cluster.skip(SESSION_MS)
    assert not cluster.silence()


def test_a_chain_of_short_silences_adds_up(cluster):
    cluster.skip(SESSION_MS)
    for _ in range(6):
        cluster.cut(cluster.broker, cluster.controller, 1000)
        cluster.skip(1500)

    assert cluster.silence() == "part"


def end_the_session(cluster):
    tasks = cluster.controller.node.broker.metadata.controller_tasks
    tasks._liveness.end(cluster.broker.plan.node_id, cluster.controller.mono)
    tasks._schedule()
    cluster.broker.pause(1500)
    cluster.run_for(1400)


def test_a_broker_that_refuses_connections_may_be_fenced_early(cluster):
    cluster.run_for(SESSION_MS)
    cluster.net.refuse(cluster.broker.name, 1000)

    end_the_session(cluster)

    assert cluster.world.tallies["fencings excused by: refuse"] == 1


def test_neither_an_old_refusal_nor_that_of_a_neighbour_excuses_an_early_fencing(cluster):
    cluster.net.refuse(cluster.broker.name, 100)
    cluster.run_for(SESSION_MS + 1000)
    cluster.net.refuse(cluster.neighbour.name, 1000)

    with pytest.raises(Violation, match="FencedInTime"):
        end_the_session(cluster)


@pytest.mark.parametrize("fences_another", [False, True])
def test_the_step_in_which_a_failed_write_shortens_the_controllers_log_is_judged(cluster, monkeypatch, fences_another):
    controller, appended, sessions = cluster.controller, Log.appended, ControllerTasks.start_sessions
    metadata, cuts = controller.node.broker.metadata, []

    def fails_once(log, token, out):
        if log is not metadata.log or cuts:
            return appended(log, token, out)
        cuts.append(out)
        log.refused(token, controller.now, out)
        return False

    def start_sessions(tasks, now):
        sessions(tasks, now)
        if fences_another and tasks is metadata.controller_tasks and cuts:
            metadata.log.undone_epoch = None  # Otherwise the log refuses every decision of this step.
            tasks._liveness.end(cluster.broker.plan.node_id, now.mono)
            tasks.expire(now, cuts[0])

    monkeypatch.setattr(Log, "appended", fails_once)
    monkeypatch.setattr(ControllerTasks, "start_sessions", start_sessions)
    cluster.keep_only(cluster.fencings)
    cluster.run_for(SESSION_MS)
    cluster.neighbour.kill()

    with pytest.raises(Violation, match="FencedInTime") if fences_another else nullcontext():
        cluster.run_for(SESSION_MS + 1000)

    assert cuts


IMPAIRING = {
    "short hang": (lambda run: run.record(run.broker, Part.DISK_SPEED, "hung", 2000), {"slow-disk"}),
    "long hang": (lambda run: run.record(run.broker, Part.DISK_SPEED, "hung", 15_000), {"slow-disk", "stalled-leader"}),
    "full disk": (lambda run: run.record(run.broker, Part.DISK_SPACE, "full", 100), {"disk-full"}),
    "bucket": (lambda run: run.record(run.broker, Part.BUCKET, "slow", 15_000), {"stalled-leader"}),
    "faulty read": (lambda run: run.misread(run.broker, "journal/1"), {"stalled-leader"}),
    "all links": (lambda run: run.net.block((run.broker.name, "*"), 15_000), NETWORK),
    "all links, briefly": (lambda run: run.net.block((run.broker.name, "*"), 2500), set()),
    "one link": (lambda run: run.cut(run.broker, run.neighbour, 15_000), set()),
    "resolver": (lambda run: run.record(run.broker, Part.NETWORK, RESOLVER, 15_000), set()),
    "small move of the clock": (lambda run: run.broker.move_clock(1000), set()),
    "power cut": (lambda run: (run.broker.power(0), run.broker.start()), set()),
}


@pytest.mark.parametrize("name", IMPAIRING)
def test_a_fault_explains_only_its_diagnoses_on_its_machine_for_a_while(cluster, name):
    strike, expected = IMPAIRING[name]
    cluster.skip(excuses.IMPAIRED_MS_MAX)
    strike(cluster)

    cluster.skip(15_000)
    assert cluster.diagnoses(cluster.broker) == expected
    assert not cluster.diagnoses(cluster.neighbour)
    cluster.skip(excuses.IMPAIRED_MS_MAX + 1)
    assert not cluster.diagnoses(cluster.broker)


def test_a_wrong_clock_is_an_excuse_until_it_is_corrected(cluster):
    cluster.broker.move_clock(7_200_000)
    cluster.run_for(1000)
    cluster.skip(3_600_000)

    assert cluster.diagnoses(cluster.broker) == {"wrong-clock"}
    assert not cluster.diagnoses(cluster.neighbour)
    cluster.broker.move_clock(-7_200_000)
    assert not cluster.diagnoses(cluster.broker)


@pytest.mark.parametrize(("impairment", "part"), [("slow-disk", Part.DISK_SPEED), ("cut-off", Part.NETWORK)])
def test_a_neighbours_fault_does_not_prolong_an_impairment(cluster, impairment, part):
    cluster.broker.node.broker.watchdog.impairment = impairment
    cluster.record(cluster.neighbour, part, "fault", 900_000)
    cluster.record(cluster.broker, part, "fault", 1000)

    (pending,) = five_rules.impairments(cluster.subject(cluster.broker))

    assert pending.excused_until() == cluster.world.now + 1000 * MS


def lagging_follower(cluster):
    """Return a follower that lacks a record, its leader and the third node."""
    leader = cluster.hosts[cluster.partition.leader]
    follower, third = (host for host in cluster.hosts.values() if host is not leader)
    leader.node.store.logs[cluster.partition.log].written += 1
    return follower, leader, third


def test_a_third_nodes_fault_does_not_excuse_a_follower(cluster):
    follower, leader, third = lagging_follower(cluster)
    cluster.net.block((third.name, "*"), 900_000)
    cluster.cut(leader, follower, 1000)

    (pending,) = replication.missing_records(cluster.subject(follower))

    assert pending.excused_until() == cluster.world.now + 1000 * MS


@pytest.mark.parametrize(("looks", "is_excused"), [(0, True), (100, False)])
def test_long_responses_do_not_excuse_a_partition_that_they_keep_passing_over(cluster, looks, is_excused):
    follower, _, _ = lagging_follower(cluster)
    subject, log = cluster.subject(follower), cluster.partition.log
    cluster.skip(replication.LASTING_CONNECTION_MS)
    for conn in cluster.net.conns.values():
        conn.pipes[False].sliced_at = cluster.world.now
    list(replication.missing_records(subject))
    subject.passed_over[log] = subject.passed_over[log]._replace(looks=looks)

    (pending,) = replication.missing_records(subject)

    assert (pending.excused_until() == cluster.world.now) == is_excused


@pytest.mark.parametrize(("looks", "is_excused"), [(0, True), (1, False)])
def test_only_the_first_long_response_excuses_a_follower_that_has_not_rejoined(cluster, looks, is_excused):
    follower, leader, _ = lagging_follower(cluster)
    subject, log = cluster.subject(follower), cluster.partition.log
    replica = leader.node.broker.replicas.by_log[log]
    replica.isr = tuple(node for node in replica.isr if node != follower.plan.node_id)
    subject.passed_over[log] = PassedOver(0, 0, looks)

    (pending,) = replication.absent_from_isr(subject)

    assert (pending.excused_until is not None) == is_excused


def with_a_repaired_follower(cluster, gap):
    """Leave the file of a gap on a follower's disk, of which its node knows nothing. Return it and the other one."""
    repaired, other = (host for host in cluster.hosts.values() if host.name != cluster.partition.leader)
    repaired.disk.replace(gap_file(cluster.partition.log, gap), b"")
    cluster.obligations.began(repaired)
    return repaired, other


def test_the_file_of_a_gap_excuses_only_its_own_replica_from_knowing_the_isr(cluster):
    repaired, other = with_a_repaired_follower(cluster, OffsetInterval(0, 1))
    for host in (repaired, other):
        host.node.broker.replicas.by_log[cluster.partition.log].electable = False

    assert not list(damage.damaged_replicas(cluster.subject(repaired)))
    assert list(damage.damaged_replicas(cluster.subject(other)))


def test_a_gap_that_is_never_reported_fails_the_run(cluster):
    repaired, _ = with_a_repaired_follower(cluster, OffsetInterval(0, 1))
    (obligation,) = [row for row in OBLIGATIONS if row.find is damage.unreported_gaps]
    cluster.obligations._review(obligation, cluster.subject(repaired))
    cluster.skip(60_000)

    with pytest.raises(Violation, match="has not reported the gaps"):
        cluster.obligations._review(obligation, cluster.subject(repaired))


@pytest.mark.parametrize(
    ("gap", "due_at_once", "due_later"),
    [((500, 501), True, False), ((0, 1), False, True), ((400, 401), False, False)],
    ids=["a gap at other offsets", "the leader has the records", "the leader lacks them"],
)
def test_a_damaged_log_may_stay_only_for_records_that_its_leader_lacks(
    cluster, monkeypatch, gap, due_at_once, due_later
):
    _, damaged = with_a_repaired_follower(cluster, OffsetInterval(*gap))
    damaged.node.store.logs[cluster.partition.log].extent = (0, 500)
    monkeypatch.setattr(Follower, "may_recopy", True)

    assert bool(list(damage.damaged_replicas(cluster.subject(damaged)))) == due_at_once
    assert bool(list(damage.redundant_damaged_logs(cluster.subject(damaged)))) == due_later


def with_only_one_copy(cluster):
    """Leave the records on one disk only, and give up the first. Return that machine and its first two records."""
    partition, keeper = cluster.partition, cluster.broker
    for host in (cluster.controller, cluster.neighbour):
        for file, _ in stored.segments(host.disk, partition.log):
            host.disk.remove(file)
    partition.unsynced.clear()
    given_up, wanted, *_ = sorted(stored.intact(keeper.disk, partition.log), key=lambda record: record.offset)
    partition.kept_local[given_up] = cluster.account.evidence.cause("keep-local", cluster.controller.name)
    return keeper, given_up, wanted


def test_keep_local_lets_a_node_remove_only_the_records_that_were_given_up(cluster):
    keeper, given_up, wanted = with_only_one_copy(cluster)
    checker = LastCopies(cluster.account)

    checker._check(keeper, cluster.partition.log, range(given_up.offset + 1))
    with pytest.raises(Violation, match=f"last copy of offset {wanted.offset}"):
        checker._check(keeper, cluster.partition.log, range(wanted.offset + 1))


def test_keep_local_lets_a_follower_truncate_only_the_records_that_were_given_up(cluster):
    keeper, given_up, wanted = with_only_one_copy(cluster)
    cause = cluster.account.evidence.cause("forced repair", cluster.controller.name)
    cluster.partition.copies.explained.update({given_up: (cause,), wanted: (cause,)})
    checker = Truncations(cluster.account)

    checker._check(keeper, cluster.partition, range(given_up.offset + 1))
    with pytest.raises(Violation, match=f"truncates offset {wanted.offset}"):
        checker._check(keeper, cluster.partition, range(wanted.offset + 1))


def test_a_full_disk_excuses_a_missing_copy_only_briefly_whatever_pauses_came_before(cluster):
    cluster.broker.pause(60_000)
    cluster.skip(60_000)
    cluster.record(cluster.broker, Part.DISK_SPACE, "full", 0)

    assert excuses.may_be_unable_to_save(cluster.broker, cluster.world.now)
    assert not excuses.may_be_unable_to_save(cluster.neighbour, cluster.world.now)
    cluster.skip(excuses.NOTICE_MS + 1)
    assert not excuses.may_be_unable_to_save(cluster.broker, cluster.world.now)


def test_damage_excuses_only_its_own_machine_and_only_until_it_has_healed(cluster):
    broker, neighbour, is_excused = cluster.broker, cluster.neighbour, cluster.obligations.is_excused
    cluster.faults.damage(broker, f"{cluster.partition.log}/*.log")
    cluster.run_for(1000)

    assert is_excused(Scope.PROCESS, broker)
    assert is_excused(Scope.CLUSTER, neighbour)
    assert not is_excused(Scope.PROCESS, neighbour)
    assert [cluster.watch.distrusts_disk(host) for host in (broker, neighbour)] == [True, False]

    cluster.faults.replace_disk(broker)
    broker.start()
    cluster.run_for(40_000)

    assert not is_excused(Scope.PROCESS, broker)
    assert not is_excused(Scope.CLUSTER, neighbour)
    assert not cluster.watch.distrusts_disk(broker)


def test_a_faulty_read_concerns_only_its_log_on_its_machine(cluster):
    log, affects = cluster.partition.log, cluster.ties.damage.affects
    cluster.misread(cluster.broker, f"{log}/0.log")

    assert affects(cluster.broker, log)
    assert not affects(cluster.broker, "a" * 32 + "-0")
    assert not affects(cluster.neighbour, log)


def test_the_loss_of_a_last_copy_excuses_no_later_offset_and_no_later_election(cluster):
    log = cluster.partition.log
    cluster.faults.risk_records()
    cluster.risks.last_copy_lost(log)
    cluster.run_for(5000)
    newest = max(cluster.model.partitions[TOPIC, 0].acked)

    assert cluster.model.may_lose((TOPIC, 0), 0)
    assert not cluster.model.may_lose((TOPIC, 0), newest)
    assert log not in cluster.risks.incomplete


@pytest.mark.parametrize("has_diverged", [False, True])
def test_a_log_that_is_long_enough_is_no_last_copy_if_it_has_diverged(cluster, has_diverged):
    log = cluster.partition.log
    cluster.run_for(1000)
    for host in cluster.hosts.values():
        host.kill()
    if has_diverged:
        _, file = stored.segments(cluster.broker.disk, log)[-1]
        for at, header in list(scan(file.cache)):
            file.cache[at + EPOCH_AT : at + EPOCH_AT + 4] = (header.leader_epoch + 1).to_bytes(4)
    cluster.faults.risk_records()

    cluster.controller.disk.wipe()
    assert log not in cluster.risks.incomplete

    cluster.neighbour.disk.wipe()
    assert (log in cluster.risks.incomplete) == has_diverged


def test_a_log_stays_at_risk_while_a_replica_is_away(cluster):
    cluster.broker.kill()
    cluster.faults.risk_records()
    cluster.risks.last_copy_lost(cluster.partition.log)
    cluster.run_for(5000)

    assert cluster.partition.log in cluster.risks.incomplete


def test_the_excused_time_grows_only_under_a_fault(cluster):
    tallies = cluster.world.tallies
    cluster.run_for(4000)
    assert "impairment 0%" in excused_shares(tallies)

    cluster.broker.pause(1000)
    cluster.run_for(6000)
    assert 0 < 3 * tallies[EXCUSED + "impairment"] < tallies[SAMPLED + "impairment"]


def test_the_record_is_bounded_and_forgets_no_fault(cluster):
    began = cluster.world.now
    for _ in range(SPANS_MAX + 10):
        cluster.record(cluster.broker, Part.BUCKET, "slow", 1)
        cluster.skip(2)

    spans = cluster.world.disturbances.spans(cluster.broker.name, [Part.BUCKET], 0)

    assert (len(spans), min(spans).began) == (SPANS_MAX, began)


def test_spans_count_once_where_they_overlap():
    first, second = [Span(0, 10, "a"), Span(5, 20, "a")], [Span(15, 30, "b")]

    assert covered_ns(first + second, 2, 100, tail_ns=5) == 33
    assert overlaps([first, second, []], 2, "both") == [Span(15, 20, "both")]
