"""This walkthrough checks `odradek log recover-quorum` on the survivor of three voters, and on the only voter."""

from typing import Final

from odradek.core.config.values import BrokerConfig, parse_broker
from odradek.core.controller.state.names import METADATA_TOPIC
from odradek.core.errors import Unusable
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.metadata.snapshots import snapshot_id_of
from odradek.core.offline.quorum import QuorumRecovery
from odradek.core.offline.repair import RepairChoice
from odradek.core.offline.survey import Survey
from odradek.core.wire.topics import DeleteTopicsRequest
from odradek.sim.operating.files import SimulatedFiles, survey_of
from odradek.sim.plans.plan import PORT, QUORUM_PORT
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk
from odradek.sim.walkthroughs.storage.cluster import Ending, StorageCluster
from odradek.sim.walkthroughs.storage.crash_points import survey_after_reboot
from odradek.sim.walkthroughs.storage.damage import flipped, inflict
from odradek.sim.walkthroughs.storage.model import LogModel, batches_in
from odradek.sim.walkthroughs.storage.repair_command import (
    RepairedFiles,
    execute_repair,
    expect_reported_loss,
    expect_survivors,
    plan_repair,
)
from odradek.sim.walkthroughs.storage.replicas import SETTINGS, new_replicated_logs
from odradek.sim.world.disk import Disk

DYNAMIC_QUORUM: Final = {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": f"w1:{QUORUM_PORT}"}
ONLY_A_BROKER: Final = {
    "node.id": "1",
    "process.roles": "broker",
    "listeners": f"PLAINTEXT://w1:{PORT}",
    "controller.listener.names": "CONTROLLER",
    "controller.quorum.bootstrap.servers": f"w2:{QUORUM_PORT}",
}


def survivor_rebuilds_the_quorum(sandbox: Sandbox) -> None:
    """The command refuses the wrong settings, and names the partitions at risk. The survivor serves all others, even
    after a power cut. On the only voter, the command keeps the metadata before the first lost record."""
    cluster = StorageCluster(
        sandbox, {**SETTINGS, "durability": "replicated", "log.flush.interval.messages": 1}, nodes=3
    )
    [shared] = new_replicated_logs(cluster, "shared", 1, 2, 1, 3)
    new_replicated_logs(cluster, "elsewhere", 1, 2, 3)
    new_replicated_logs(cluster, "leaderless", 1, 3)
    shared.fill(4)
    cluster.stop("w3")
    sandbox.sleep(3000)
    cluster.rest()
    cluster.hosts["w2"].kill()
    cluster.end(Ending.POWER_CUT if sandbox.happens(0.7) else Ending.KILL)

    _refuse_mistakes(cluster)
    _check_plan(cluster)
    cluster.reconfigure(DYNAMIC_QUORUM, "w1")
    _check_plan(cluster)
    _execute(cluster, cluster.host.config())
    _start_alone(shared)
    sandbox.expect("the records on the survivor", cluster.client.read(shared.partition), shared.records)
    for topic in ("elsewhere", "leaderless"):
        sandbox.expect(f"the leader of {topic}", cluster.image.topics[topic].partitions[0].leader, -1)
        cluster.client.succeed(DeleteTopicsRequest(topic_names=(topic,)), version=5)
    _lose_metadata_of_the_only_voter(shared)


def _refuse_mistakes(cluster: StorageCluster) -> None:
    survey = survey_of(cluster.host)
    empty = survey_after_reboot(cluster, Disk(cluster.sandbox.rng, cluster.host.disk.sector))
    for directory, config, reason in (
        (survey, None, "name its file with --config"),
        (survey, cluster.hosts["w2"].config(), "the settings to node 2"),
        (survey, parse_broker(ONLY_A_BROKER), "is no controller"),
        (empty, cluster.host.config(), "has no metadata"),
    ):
        try:
            QuorumRecovery(directory, config)
        except Unusable as error:
            cluster.sandbox.require(reason in str(error), f"the refusal '{error}' does not say '{reason}'")
        else:
            cluster.sandbox.fail(f"recover-quorum does not refuse with '{reason}'")


def _check_plan(cluster: StorageCluster) -> None:
    """The plan is the same whether or not the operator has already removed the static voters from the settings."""
    expect = cluster.sandbox.expect
    plan = QuorumRecovery(survey_of(cluster.host), cluster.host.config())
    metadata, *others = plan.rows
    expect("the need for a recovery, and the voters", (plan.needed, metadata["voters"]), (True, [1, 2, 3]))
    at_risk = [(row["kind"], row.get("topic"), row.get("in_sync")) for row in others]
    expect("the partitions at risk", sorted(at_risk), [("at_risk", "elsewhere", [2]), ("at_risk", "leaderless", [3])])


def _execute(cluster: StorageCluster, config: BrokerConfig | None) -> None:
    """Run the command with `--execute`. It must leave one snapshot, and keep the old ones aside."""
    old_snapshots = {file: content for file, content in cluster.files().items() if snapshot_id_of(file)}
    files = RepairedFiles(damaged_disk(cluster.host))
    QuorumRecovery(survey_of(cluster.host), config).apply(files)
    cluster.sandbox.expect("the number of snapshots", len(list(filter(snapshot_id_of, cluster.files()))), 1)
    cluster.sandbox.require(old_snapshots.items() <= files.kept.items(), "an old snapshot is not kept")


def _start_alone(log: LogModel) -> None:
    """Start node 1, and wait until it leads this log."""
    cluster = log.cluster
    cluster.host.start()
    log.sandbox.sleep(cluster.host.config().broker_session_timeout_ms + 500)  # The inventory waits for the others.
    log.sandbox.eventually("the leader", lambda: cluster.image.topics[log.topic].partitions[0].leader, 1)
    log.sandbox.sleep(100)


def _lose_metadata_of_the_only_voter(log: LogModel) -> None:
    """A partition cannot be repaired before the quorum is recovered. The command needs no settings now."""
    cluster = log.cluster
    expect = log.sandbox.expect
    for topic in ("kept", "damaged", "later"):
        new_replicated_logs(cluster, topic, 1, 1)
    cluster.end(Ending.SHUTDOWN)
    _check_need_of_an_intact_voter(cluster)
    file, content = cluster.files(METADATA_LOG, ".log").popitem()
    creation = next(batch for batch in batches_in(content) if b"damaged" in batch.data)
    cluster.rewrite(file, content.replace(creation.data, flipped(creation.data, -3)))
    lost = inflict(log, log.batches[1], "a changed record")

    _check_advice_of_a_repair(log)
    plan = QuorumRecovery(survey_of(cluster.host), None)
    losses = [row["first_offset"] for row in plan.rows if row["kind"] == "lost"]
    expect("the need for a recovery, and the loss", (plan.needed, losses), (True, [creation.header.base_offset]))
    _execute(cluster, None)
    expect_reported_loss(execute_repair(cluster, RepairChoice(log.topic)), log, lost)
    _start_alone(log)
    expect("the topics after the recovery", sorted(cluster.client.topics()), ["kept", log.topic])
    expect_survivors(log, lost)


def _check_advice_of_a_repair(log: LogModel) -> None:
    """Other brokers have a copy of the metadata, but the only voter cannot fetch it from them."""
    for choice, topic, advice in (
        (RepairChoice(), METADATA_TOPIC, "keep its directory"),
        (RepairChoice(METADATA_TOPIC), METADATA_TOPIC, "lost: see `odradek log recover-quorum`"),
        (RepairChoice(), log.topic, "lost: see `odradek log recover-quorum`"),
    ):
        reasons = {
            row["topic"]: row["why"] for row in plan_repair(log.cluster, choice).rows if row["kind"] == "skipped"
        }
        log.sandbox.require(advice in reasons.get(topic, ""), f"a repair does not say '{advice}', but {reasons}")


def _check_need_of_an_intact_voter(cluster: StorageCluster) -> None:
    """The only voter needs no recovery, unless its directory has another id, with which it is no voter (KIP-853)."""
    survey = survey_of(cluster.host)
    identity = survey.node.identity._replace(directory_id=cluster.sandbox.rng.randbytes(16))
    with_other_id = Survey(survey.node._replace(identity=identity), SimulatedFiles(cluster.host.disk))
    needs = [QuorumRecovery(directory, cluster.host.config()).needed for directory in (survey, with_other_id)]
    cluster.sandbox.expect("the need for a recovery with the old and with a new directory id", needs, [False, True])
