"""The account of records explains a loss only by the faults of that record's copies; the operator's acts keep it."""

from types import SimpleNamespace as Fake

import attrs
import pytest

from odradek.core.controller.state.image import PartitionImage
from odradek.core.effects import Append
from odradek.core.log.segments.segment import log_file
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.records.build import Record, build
from odradek.core.wire.offsets import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from odradek.core.wire.topics import DeleteTopicsRequest, DeleteTopicState
from odradek.sim.canaries.data_loss import small_plan
from odradek.sim.checkers.account.accounting import ABANDONED, DESTROYED
from odradek.sim.checkers.account.copies import Cause, Copies
from odradek.sim.checkers.account.deletions import HIGH_WATERMARK, Deletions
from odradek.sim.checkers.account.evidence import LIKE_A_TORN_WRITE
from odradek.sim.checkers.account.exposure import Exposure
from odradek.sim.checkers.account.risks import Risks
from odradek.sim.checkers.account.stored import StoredRecord, proven_bytes
from odradek.sim.checkers.model import Payload
from odradek.sim.clients import messages
from odradek.sim.clients.admins import setup
from odradek.sim.clients.client import Connect, Sleep
from odradek.sim.operating.acts import wait_until
from odradek.sim.operating.aftermath import ELECTION_MS
from odradek.sim.plans.plan import TopicPlan, configured
from odradek.sim.report.account import account_lines
from odradek.sim.report.box import summary
from odradek.sim.run import OK, Run, perform
from odradek.sim.workloads import controllers, operator
from odradek.sim.world import Violation
from odradek.sim.world.disk import Disk
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import stream

RECORD = StoredRecord(0, 1000, b"key", b"value")
HELD = frozenset({RECORD})
FIRST = Cause(1, "power cut", "n1")
SECOND = Cause(2, "power cut", "n2")


def lost_on_one_of_two():
    copies = Copies()
    copies.destroy(HELD, FIRST, {"n2": HELD})
    return copies


def test_a_fault_on_one_replica_explains_nothing_while_another_has_the_record():
    copies = lost_on_one_of_two()
    copies.elected(frozenset())

    assert not copies.explained


def test_faults_on_all_replicas_explain_the_loss_and_are_named():
    copies = lost_on_one_of_two()
    copies.discredit(HELD, SECOND)
    copies.elected(frozenset())

    assert copies.explained == {RECORD: (FIRST, SECOND)}


def test_a_fault_explains_nothing_after_its_replica_has_copied_the_record_again():
    copies = lost_on_one_of_two()
    copies.recovered("n1", HELD, in_sync=True)
    copies.destroy(HELD, SECOND, {"n1": HELD})
    copies.elected(frozenset())

    assert not copies.explained


def test_an_explanation_ends_for_the_record_that_is_committed_again_and_for_no_other():
    other = RECORD._replace(offset=1)
    copies = Copies()
    copies.destroy({RECORD, other}, FIRST, {})
    copies.elected(frozenset())

    copies.committed_again(HELD)
    copies.elected(frozenset())

    assert copies.explained == {other: (FIRST,)}


def test_a_log_start_counts_only_once_retention_allows_it():
    deletions = Deletions({"retention.bytes": "200"})
    deletions.start = 1
    assert deletions.rule_for(RECORD, 2000) == ""

    deletions.appended(bytes(build([Record(1, 1000, b"key", bytes(200))], base_offset=1)))
    assert deletions.rule_for(RECORD, 2000) == "retention"


def test_a_deletion_up_to_the_high_watermark_covers_what_was_committed_before_its_response():
    deletions = Deletions({})
    deletions.request(HIGH_WATERMARK)
    deletions.committed(1)
    deletions.responded(HIGH_WATERMARK)
    deletions.committed(2)
    deletions.start = 2

    assert [deletions.rule_for(RECORD._replace(offset=offset), 2000) for offset in (0, 1)] == ["DeleteRecords", ""]


def test_an_operator_puts_only_the_partitions_at_risk_that_have_an_unclean_election_afterwards():
    def image(*unclean_epochs):
        topic = Fake(name="t", topic_id=bytes(16))
        states = [
            (topic, index, Fake(unclean_epoch=epoch, isr=(1,), replicas=(1,)))
            for index, epoch in enumerate(unclean_epochs)
        ]
        return Fake(topics={}, partitions=lambda: states)

    risks = Risks()
    risks.learn(image(-1, 3, 3))
    risks.operator_took_risk()
    risks.learn(image(-1, 3, 4))

    assert [risks.affect(f"{bytes(16).hex()}-{index}") for index in range(3)] == [False, False, True]


@pytest.mark.parametrize(("isr", "is_at_risk"), [((1, 2), False), ((1,), False), ((1, 2, 3), True)])
def test_a_recovered_quorum_risks_a_partition_only_if_it_relies_on_a_replica_that_is_behind(isr, is_at_risk):
    def image(in_sync):
        state = PartitionImage((1, 2, 3), in_sync, 1, 0, 0)
        states = [(Fake(name="t", topic_id=bytes(16)), 0, state)]
        return Fake(topics={}, tiers={}, partitions=lambda: states, partition=lambda key: state)

    risks = Risks()
    risks.learn(image((1, 2)))
    risks.quorum_recovered(image((1, 2)), image(isr))

    assert risks.affect_partition(("t", 0)) == is_at_risk


def test_a_damaged_journal_risks_only_the_logs_that_a_power_cut_has_changed():
    synced, unsynced = "a" * 32 + "-0", "b" * 32 + "-0"
    disk, risks = Disk(stream("disk")), Risks()
    exposure = Exposure(
        {"n1": Fake(name="n1", plan=Fake(node_id=1), disk=disk, timed_disk=Fake(), served=False)}, risks
    )
    for file in ("journal/1", log_file(synced, 0)):
        disk.append(file, b"bytes")
        disk.sync(file)
    disk.append(log_file(unsynced, 0), b"bytes")

    disk.power(1)
    assert (exposure.after_power_cut, risks.affect(unsynced)) == ({unsynced}, False)
    disk.flip("journal/1", 0, 0)
    assert (risks.affect(synced), risks.affect(unsynced)) == (False, True)
    assert risks.nodes_with_bad_journals == {1}


def started_node():
    run = Run(attrs.evolve(small_plan("2", 1, ()), clients=(), safety_ms=1000), hashed=False)
    run.all()
    return run, run.hosts["n1"]


@pytest.mark.parametrize("is_journal_damaged", [True, False])
@pytest.mark.parametrize("has_failed_write", [True, False])
def test_a_damaged_journal_risks_only_the_logs_whose_appends_a_kill_has_dropped(has_failed_write, is_journal_damaged):
    run, host = started_node()
    complete, *others = run.account.evidence.by_log
    if has_failed_write:
        host.timed_disk.armed["write_eio"] = 1
    for log in others:
        for _ in range(100):  # A kill completes a random part of them.
            host.timed_disk.submit(Append(log_file(log, 0), (b"x",), None))

    host.kill()
    if is_journal_damaged:
        host.disk.flip(next(name for name, size in host.disk.listing() if name.startswith("journal/") and size), 0, 0)

    assert not run.risks.affect(complete)
    assert {run.risks.affect(log) for log in others} == {is_journal_damaged}
    assert not run.exposure.after_power_cut


def test_a_process_has_served_until_its_end_and_the_next_one_has_not():
    run, host = started_node()
    at_its_end = []
    host.on_halt = lambda why: at_its_end.append((host.ready, host.served))

    host.stop()
    while host.node is not None:
        run.world.pop()
    host.start()

    assert (at_its_end, host.served) == ([(False, True)], False)


@pytest.mark.parametrize(("replicas", "is_at_risk"), [((1, 2), True), ((2, 3), False)])
def test_a_damaged_journal_explains_an_unclean_election_only_where_its_node_has_a_replica(replicas, is_at_risk):
    state = PartitionImage(replicas, (2,), 2, 1, 1, unclean_epoch=1)
    risks = Risks()
    risks.damage_in("journal")
    risks.nodes_with_bad_journals.add(1)

    risks.learn(Fake(topics={}, partitions=lambda: [(Fake(name="t", topic_id=bytes(16)), 0, state)]))

    assert risks.affect_partition(("t", 0)) == is_at_risk


OWN = ("own", 0)
ALL_RECORDS = DeleteRecordsTopic(name="own", partitions=(DeleteRecordsPartition(offset=HIGH_WATERMARK),))
DELETIONS = {
    "DeleteRecords": DeleteRecordsRequest(topics=(ALL_RECORDS,), timeout_ms=5000),
    "DeleteTopics": DeleteTopicsRequest(topics=(DeleteTopicState(name="own"),), timeout_ms=5000),
}


def run_with_own_topic(deletion, is_observed=True, is_damaged=False, has_copy=False):
    """Run a client that creates a topic, writes one record and sends `deletion`. Return the counters of the run."""

    def program(client):
        yield from setup(client, (TopicPlan(name="own", partitions=1, config={}),))
        batch = messages.batch([Payload("only", 0)], [EPOCH_WALL_MS], b"")
        yield from client.request(messages.produce(OWN, batch, -1), version=messages.BY_NAME)
        if is_damaged:
            log = run.created.evidence.partitions[OWN].log
            yield Sleep(2000)
            run.faults.risk_records()
            run.operator.stop(run.hosts.values())
            if has_copy:
                run.hosts["n1"].disk.replace(f"trash/{log_file(log, 0)}", bytes(batch))
            run.hosts["n1"].disk.flip(log_file(log, 0), len(batch) - 1, 0)
        if not is_observed:
            client.accounts = ()
        if deletion is not None:
            yield from client.request(deletion)

    run = Run(attrs.evolve(small_plan("2", 1, ()), clients=(), safety_ms=1000, beyond=is_damaged), hashed=False)
    run.model.deletions[OWN] = 1
    run.last_programs.append(("owner", program))
    run.all()
    return run.world.tallies


def test_the_record_of_a_topic_that_a_client_has_created_is_read_back():
    assert run_with_own_topic(None)["account: read back"] == 1


def test_the_account_explains_the_damaged_record_of_a_created_topic():
    counters = run_with_own_topic(None, is_damaged=True)

    assert [count for name, count in counters.items() if name.startswith("account: lost by damage")] == [1]
    assert (counters.get(DESTROYED), counters.get(ABANDONED)) == (1, None)


def test_a_lost_record_counts_as_abandoned_while_the_trash_has_it():
    counters = run_with_own_topic(None, is_damaged=True, has_copy=True)

    assert (counters.get(DESTROYED), counters.get(ABANDONED)) == (None, 1)
    assert "1 abandoned although a copy exists" in account_lines(counters)[-2]


@pytest.mark.parametrize("api", DELETIONS)
def test_the_record_of_a_created_topic_may_be_missing_only_after_a_request_to_delete_it(api):
    assert run_with_own_topic(DELETIONS[api])[f"account: deleted by {api}"] == 1
    with pytest.raises(Violation, match=r"^AckedSurvives.*offset 0 of own-0"):
        run_with_own_topic(DELETIONS[api], is_observed=False)


def run_with_torn_metadata(controller_count):
    """Run a cluster whose first controller takes damage in the creation of a topic for a torn write, while all nodes
    restart. Return the counters of the run."""

    def program(client):
        yield from setup(client, (TopicPlan(name="own", partitions=1, config={}),))
        leader = run.operator.leader_of(OWN)
        batch = messages.batch([Payload("only", 0)], [EPOCH_WALL_MS], b"")
        yield Connect(leader)
        yield from client.request(messages.produce(OWN, batch, -1), version=messages.BY_NAME, at=leader)
        run.faults.risk_records()
        # After a short life, only the last frames of the new journal record that the metadata log is durable.
        damaged = run.operator.controllers[0]
        run.operator.stop([damaged])
        run.operator.start([damaged])
        yield from wait_until(lambda: len(journals_of(damaged)) == 1 and damaged.raft is not None, ELECTION_MS)
        run.operator.stop(run.hosts.values())
        [(journal, size)] = journals_of(damaged)
        segment = log_file(METADATA_LOG, 0)
        creation_at = damaged.disk.files[segment].cache.index(b"\x04own")
        for position in range(size - 1, 0, -32):  # No frame is shorter than this step.
            if proven_bytes(damaged.disk, segment) > creation_at:
                damaged.disk.flip(journal, position, 0)
        damaged.disk.flip(segment, creation_at, 0)
        run.operator.start(run.hosts.values())

    def journals_of(host):
        return [(name, size) for name, size in host.disk.listing() if name.startswith("journal/")]

    plan = controllers.dedicated(small_plan("2", 3, ()), controller_count, stream("controllers"))
    plan = configured(plan, {}, {"direct_sync_files": 0})  # Then only the journal is synced, until the next start.
    run = Run(attrs.evolve(plan, clients=(), safety_ms=1000, beyond=True), hashed=False)
    run.last_programs.append(("owner", program))
    run.all()
    return run.world.tallies


def test_a_topic_is_lost_with_the_metadata_that_the_only_voter_takes_for_a_torn_write():
    assert run_with_torn_metadata(controller_count=1)[f"account: lost by {LIKE_A_TORN_WRITE}"] == 1


def test_the_same_damage_on_one_of_three_voters_loses_nothing():
    assert run_with_torn_metadata(controller_count=3)["account: read back"] == 1


def test_the_shares_end_with_the_records_that_are_unaccounted_for():
    lines = account_lines({"account: read back": 3, "account: lost by damage": 1, "faults": 9})

    assert lines[0] == "4 records acknowledged"
    assert lines[1:] == ["3 read back (75.0%)", "1 lost by damage (25.0%)", "0 unaccounted for (0.0%)"]


def test_the_operator_does_not_take_a_controller_that_has_just_lost_its_majority_for_a_quorum():
    run = Run(attrs.evolve(small_plan("2", 3, ()), clients=(), faults=(), safety_ms=1000), hashed=False)
    run.all()
    followers = [host for host in run.hosts.values() if host.node.broker.metadata.controller is None]

    run.operator.stop(followers)

    assert run.operator.metadata() is not None
    assert run.operator.has_quorum_without(followers[:1])
    assert not run.operator.has_quorum_without(followers)


def handled(incident, is_careful, nodes, *workloads):
    plan = small_plan("2", nodes, ("operator", *workloads))
    changes = {"options": {"incidents": [[incident, is_careful]]}, "start_ms": 8000}
    clients = [attrs.evolve(client, **changes) if client.kind == operator.KIND else client for client in plan.clients]
    outcome = perform(attrs.evolve(plan, clients=tuple(clients)), hashed=False)
    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    return outcome


def test_a_damaged_log_is_repaired_and_read_and_costs_at_most_one_batch():
    outcome = handled("damage", True, 1)

    assert outcome.tallies.get("account: lost by damage", 0) <= 5 < outcome.tallies["account: read back"]
    assert [line.split()[0] for line in summary(outcome, 1)[:4]] == ["ok", "took", "operator", "account"]


@pytest.mark.parametrize("is_careful", [True, False])
@pytest.mark.parametrize(("incident", "act"), [("disks", "disks replaced"), ("quorum", "quorums recovered")])
def test_every_record_is_accounted_for_after_an_incident(incident, act, is_careful):
    assert handled(incident, is_careful, 3).tallies[f"operator: {act}"]
