"""These checks find where a cluster could lose records, or stop accepting them, when a broker or a rack fails.

Invariant: no recommended command deletes a record, or makes a topic reject writes.
"""

from collections import Counter

from odradek.io.base.text import plural
from odradek.io.client import Topic
from odradek.io.tools.check.evidence import Evidence
from odradek.io.tools.check.findings import CLUSTER, Command, Findings, Gap, Unchecked, broker_resource, set_on_topic

REPLICAS_MIN = 3
IN_SYNC_REPLICAS_MIN = 2
UNCLEAN = "unclean.leader.election.enable"
UNCLEAN_RISK = "A replica that lacks acknowledged records may become the leader, and these records are then lost."


def replication_factor(evidence: Evidence) -> Findings:
    broker_count = len(evidence.racks) + len(evidence.offline_brokers)
    if broker_count < REPLICAS_MIN:
        advice = f"Run at least {REPLICAS_MIN} brokers, on separate machines."
        yield Gap(CLUSTER, f"the cluster has {plural(broker_count, 'broker')}", advice)
    advice = "Add replicas. This copies the topic: on a busy cluster, add --throttle."
    if len(evidence.racks) < REPLICAS_MIN:
        advice = f"When {REPLICAS_MIN} brokers are running, add replicas."
    for name, replicas in evidence.replication_factors.items():
        if replicas < REPLICAS_MIN:
            yield Gap(name, f"topic {name} has replication factor {replicas}", advice, [_add_replicas(name)])
    yield from evidence.hidden_topics


def min_insync_replicas(evidence: Evidence) -> Findings:
    for name, topic in evidence.topics.items():
        value = evidence.topic_value(name, "min.insync.replicas")
        replicas = evidence.replication_factors[name]
        if not value.isdecimal():
            yield evidence.missing_setting(name, "min.insync.replicas")
        elif not IN_SYNC_REPLICAS_MIN <= int(value) < replicas:
            yield _min_insync_gap(topic, replicas, int(value), len(evidence.racks))
        elif count := sum(len(partition.isr) <= int(value) for partition in topic.partitions):
            text = f"topic {name} has {plural(count, 'partition')} with no in-sync replica to spare"
            yield Gap(name, text, "One more failure stops writes with acks=all. Bring the other replicas back in sync.")
    yield from evidence.hidden_topics


def min_insync_remedy(configured: int, replicas: int) -> tuple[str, int]:
    """Return the risk of a `min.insync.replicas` that is too low or too high, and the nearest safe value."""
    if configured < IN_SYNC_REPLICAS_MIN:
        return "An acknowledged record may exist on one broker only.", IN_SYNC_REPLICAS_MIN
    return "Writes with acks=all fail while any one replica is down.", max(replicas, REPLICAS_MIN) - 1


def _min_insync_gap(topic: Topic, replicas: int, configured: int, live_brokers: int) -> Gap:
    text = f"topic {topic.name} has min.insync.replicas={configured} with {plural(replicas, 'replica')}"
    risk, wanted = min_insync_remedy(configured, replicas)
    setting = f"min.insync.replicas={wanted}"
    if replicas < REPLICAS_MIN and live_brokers < REPLICAS_MIN:
        advice = f"{risk} When {REPLICAS_MIN} brokers are running, add replicas, and only then set {setting}."
        return Gap(topic.name, text, advice, [_add_replicas(topic.name)])
    if any(len(state.isr) < min(IN_SYNC_REPLICAS_MIN, len(state.replicas)) for state in topic.partitions):
        return Gap(topic.name, text, f"{risk} Wait until the replicas are in sync, and only then set {setting}.")
    commands = [_add_replicas(topic.name)] if replicas < REPLICAS_MIN else []
    return Gap(topic.name, text, risk, [*commands, set_on_topic(topic.name, setting)])


def unclean_election(evidence: Evidence) -> Findings:
    for name in evidence.topics:
        value = evidence.topic_value(name, UNCLEAN)
        if value == "true":
            yield Gap(name, f"topic {name} has {UNCLEAN}=true", UNCLEAN_RISK, [set_on_topic(name, f"{UNCLEAN}=false")])
        elif value != "false":
            yield evidence.missing_setting(name, UNCLEAN)
    yield from evidence.hidden_topics


def racks(evidence: Evidence) -> Findings:
    for broker in evidence.offline_brokers:
        yield Unchecked(broker_resource(broker), "the broker is not running")
    for broker, rack in evidence.racks.items():
        if not rack:
            advice = "Set broker.rack to the rack or availability zone in the broker's file, and restart it."
            yield Gap(broker_resource(broker), f"broker {broker} has no rack", advice)
    known = {broker: rack for broker, rack in evidence.racks.items() if rack}
    if len(set(known.values())) > 1:
        replica_counts = replicas_by_broker(evidence)
        for topic in evidence.topics.values():
            yield from _partitions_in_one_rack(topic, known, replica_counts)
    elif known and len(known) == len(evidence.racks) and not evidence.offline_brokers:
        advice = "Start brokers in other racks, and then spread the replicas."
        rebalance = Command("cluster rebalance", options=["--execute"])
        yield Gap(CLUSTER, f"all brokers are in the rack {min(known.values())}", advice, [rebalance])
    yield from evidence.hidden_topics


def _partitions_in_one_rack(topic: Topic, rack_of: dict[int, str], replica_counts: Counter[int]) -> Findings:
    """Recommend moving the last replica of each such partition to the emptiest broker of another rack.
    `replica_counts` is updated with these moves.  A partition with one replica is left to `replication_factor`."""
    reassignments = []
    for partition in topic.partitions:
        used_racks = {rack_of.get(broker) for broker in partition.replicas}
        if len(partition.replicas) > 1 and len(used_racks) == 1 and None not in used_racks:
            *staying, leaving = partition.replicas
            elsewhere = [broker for broker, rack in rack_of.items() if rack not in used_racks]
            target = min(elsewhere, key=lambda broker: replica_counts[broker])
            replica_counts.update({target: 1, leaving: -1})
            reassignments.append(f"{topic.name}:{partition.number}={','.join(map(str, [*staying, target]))}")
    if reassignments:
        text = f"topic {topic.name} has {plural(len(reassignments), 'partition')} with all replicas in one rack"
        advice = "Move a replica to another rack. On a busy cluster, add --throttle."
        yield Gap(topic.name, text, advice, [Command("partition reassign", reassignments, ["--wait"])])


def retention(evidence: Evidence) -> Findings:
    advice = "A change of the brokers' default would apply to these records. The command keeps the present value."
    for name in evidence.application_topics:
        by_time = evidence.topic_setting(name, "retention.ms")
        by_size = evidence.topic_setting(name, "retention.bytes")
        if evidence.topic_value(name, "cleanup.policy") == "compact":
            continue
        if by_time is None:
            yield evidence.missing_setting(name, "retention.ms")
        elif not by_time.own and not (by_size and by_size.own):
            setting = f"retention.ms={by_time.value}"
            yield Gap(name, f"topic {name} inherits {setting}", advice, [set_on_topic(name, setting)])
    yield from evidence.hidden_topics


def partitions_per_broker(evidence: Evidence) -> Findings:
    limit = evidence.replicas_per_broker_max
    replica_counts = replicas_by_broker(evidence)
    missing_brokers = -(-replica_counts.total() // limit) - len(evidence.racks)
    advice = "Spread the replicas. On a busy cluster, add --throttle."
    if missing_brokers > 0:
        advice = (
            f"Start {plural(missing_brokers, 'more broker')} and spread the replicas, or delete topics whose records "
            "you will never need again."
        )
    rebalance = Command("cluster rebalance", options=["--tolerance", "0", "--sample", "0", "--execute"])
    for broker, count in sorted(replica_counts.items()):
        if count > limit:
            yield Gap(
                broker_resource(broker),
                f"broker {broker} holds {count:,} partitions, above {limit:,}",
                advice,
                [rebalance],
            )
    yield from evidence.hidden_topics


def replicas_by_broker(evidence: Evidence) -> Counter[int]:
    partitions = [partition for topic in evidence.topics.values() for partition in topic.partitions]
    return Counter(broker for partition in partitions for broker in partition.replicas)


def _add_replicas(topic: str) -> Command:
    return Command("topic alter", [topic], ["-r", str(REPLICAS_MIN)])
