"""This module judges a cluster's health: it turns evidence into findings, each with its advice. The command, the
console and the metrics all use it.

Invariant: `judge` is pure. What is not known gives a gap, never a finding and never health.
"""

import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from odradek.core.controller.state.level import FEATURE
from odradek.core.events import DENIED
from odradek.core.raft.voters import NO_DIRECTORY
from odradek.io.base.text import lasting, sized
from odradek.io.client import Partition, TopicPartition
from odradek.io.client.admin.cluster import Quorum, Replica
from odradek.io.tools.health import findings as kinds
from odradek.io.tools.health.bucket import conflicts_with_bucket, unreadable_records
from odradek.io.tools.health.elections import election_findings
from odradek.io.tools.health.evidence import Evidence, Gap, NodeEvidence
from odradek.io.tools.health.findings import KINDS, Finding, Health, Kind, TroubledPartition
from odradek.io.tools.health.holds import held_records
from odradek.io.tools.health.machines import blamed_nodes, machine_faults, stalled_leaders
from odradek.io.tools.health.next_start import expiring_certificates, load_failures
from odradek.io.tools.mirror.status import STOPPED
from odradek.io.tools.topics.topic_order import is_internal

FETCH_GAP_MS = 5000
"""A member of the quorum that has not fetched for this long does not count as alive. An idle member fetches twice a
second."""

NEARLY_FULL = 0.95
FULL_BYTES = 1 << 20
FULL_SHARE = 0.01
"""A disk counts as full, even if no write has failed on it yet, if its free space is below both this fraction of its
size and `FULL_BYTES`."""

NAMED_MAX = 3
UPGRADED_FEATURES = (FEATURE, "metadata.version")


def judge(evidence: Evidence) -> Health:
    """The findings, the most urgent first, and what could not be checked."""
    nodes = [evidence.nodes[node] for node in sorted(evidence.nodes)]
    troubled = _troubled_partitions(evidence)
    findings = [*_quorum(evidence), *_nodes_down(evidence), *_partitions(evidence, troubled), *_upgrade(nodes)]
    for node in nodes:
        findings += [*_disks(node), *_quarantine(node), *_bucket(node)]
        findings += [*expiring_certificates(node, evidence.at), *load_failures(node)]
    findings += _different_defaults(nodes)
    for shortfall in evidence.shortfalls:
        replicas = _some(shortfall.replicas, "replica")
        text = f"{shortfall.topic} has {replicas} of a partition, and should have {shortfall.wanted}"
        findings.append(Finding(kinds.INTERNAL_TOPIC, text, f"Run `{shortfall.command}`."))
    findings += [*_hanging(evidence), *_mirrors(evidence), *unreadable_records(nodes), *conflicts_with_bucket(nodes)]
    findings += [*election_findings(nodes), *held_records(nodes), *_invalid_defaults(nodes)]
    findings += [*machine_faults(nodes), *_stalled(evidence, troubled)]
    findings.sort(key=lambda finding: KINDS.index(finding.kind))
    return Health(
        evidence.at, evidence.cluster_id, findings, _gaps(evidence, nodes), nodes, _summary(evidence), troubled
    )


def partition_trouble(partition: Partition, adding: Collection[int], isr_min: int) -> Kind | None:
    """Return the kind of finding that applies to a partition, or None if it is healthy. `adding` are the replicas that
    a reassignment is adding."""
    if partition.leader < 0:
        return kinds.OFFLINE
    if not partition.is_under_replicated(adding):
        return None
    return kinds.BELOW_MIN_ISR if len(partition.isr) < isr_min else kinds.UNDER_REPLICATED


# The quorum -----------------------------------------------------------------------------------------------------------


def _quorum(evidence: Evidence) -> Iterator[Finding]:
    quorum = evidence.quorum
    if evidence.leaderless:
        yield _no_quorum(evidence)
    if quorum is None:
        return
    replaced = [voter.id for voter in quorum.voters if _is_replaced(evidence, quorum, voter)]
    for node in replaced:
        text = f"voter {node} is gone: node {node} runs with another data directory, and does not vote"
        advice = f"Run `odradek cluster remove-controller {node}`. Then, on its machine, {_add_controller(evidence)}."
        yield Finding(kinds.VOTER_LOST, text, advice, [node])
    voters = [voter.id for voter in quorum.voters]
    if idle := [node for node in _controllers(evidence, quorum) if node not in voters]:
        text = f"{_named('controller', idle)} {'does' if len(idle) == 1 else 'do'} not vote"
        advice = f"Stop a controller that was removed. On the machine of each other one, {_add_controller(evidence)}."
        yield Finding(kinds.NOT_A_VOTER, text, advice, idle)
    lost = [voter.id for voter in quorum.voters if voter.id in replaced or not _votes(evidence, quorum, voter)]
    alive = len(voters) - len(lost)
    if alive <= len(voters) // 2 + 1 and (len(voters) > 1 or len(_machines(evidence)) > 1):
        text = f"one more loss stops the quorum: {alive} of {_some(len(voters), 'voter')} in contact with the leader"
        advice = f"Bring back {_named('voter', lost)}" if lost else "Use three voters on three machines"
        yield Finding(kinds.QUORUM_AT_RISK, text, f"{advice}, and stop no voter until then.", lost)


def _add_controller(evidence: Evidence) -> str:
    """Return the advice to run `odradek cluster add-controller`, with `-b` and the address of a node that responds. The
    address is included because the user runs the command on another host, whose shell may not know the
    cluster."""
    responsive = [node for node in evidence.nodes.values() if node.address and not node.failure and not node.fenced]
    brokers = "".join(f" -b {shlex.quote(str(node.address))}" for node in responsive[:1])
    return f"run `odradek cluster add-controller --config FILE{brokers}`, where FILE has the settings of that node"


def _no_quorum(evidence: Evidence) -> Finding:
    voters = {node for member in evidence.nodes.values() if member.state for node in member.state.voters}
    silent = sorted(
        member.id for member in evidence.nodes.values() if member.failure and (not voters or member.id in voters)
    )
    text = "no controller leads the quorum"
    if silent:
        text += f": {_named('voter' if voters else 'node', silent)} cannot be reached"
    advice = (
        "Start the controllers that are down" if silent else "Read the logs of the controllers, and check their network"
    )
    advice += ": until a majority runs, no leader is elected and no topic changes."
    survivors = [node.state for node in evidence.nodes.values() if node.state and node.state.controller]
    directory = shlex.quote(survivors[0].disk.path) if survivors else "DIR"
    survivor = f"node {survivors[0].node}" if survivors else "a surviving controller"
    advice += (
        f" If it is lost for good, stop {survivor}: on its machine, `odradek log recover-quorum {directory} "
        "--config FILE` shows what a recovery would keep, and changes nothing."
    )
    return Finding(kinds.NO_QUORUM, text, advice, silent)


def _fetches(quorum: Quorum, member: Replica) -> bool:
    """Whether a member of the quorum leads, or has fetched recently. All times are those of the leader's clock."""
    now = max(replica.fetched_ms for replica in (*quorum.voters, *quorum.observers))
    return member.id == quorum.leader or (member.fetched_ms >= 0 and now - member.fetched_ms <= FETCH_GAP_MS)


def _votes(evidence: Evidence, quorum: Quorum, voter: Replica) -> bool:
    """Whether a voter counts as alive: it leads or has fetched recently, and is not a follower that is also a broker
    and did not respond to this client. Such a broker must have failed since its last fetch, whereas a pure controller's
    port may merely be closed to clients."""
    node = evidence.nodes.get(voter.id)
    silent = node is not None and node.broker and bool(node.failure) and voter.id != quorum.leader
    return _fetches(quorum, voter) and not silent


def _is_replaced(evidence: Evidence, quorum: Quorum, voter: Replica) -> bool:
    node = evidence.nodes.get(voter.id)
    if voter.directory == NO_DIRECTORY:
        return False
    if node is not None and node.state is not None:
        return node.state.directory != voter.directory
    return not _fetches(quorum, voter) and any(
        observer.id == voter.id and _fetches(quorum, observer) for observer in quorum.observers
    )


def _controllers(evidence: Evidence, quorum: Quorum) -> list[int]:
    """The nodes that report that they are controllers, and the observers that are not brokers."""
    controllers = {node.id for node in evidence.nodes.values() if node.state is not None and node.state.controller}
    if any(node.broker for node in evidence.nodes.values()):
        controllers |= {
            observer.id
            for observer in quorum.observers
            if observer.id not in evidence.nodes and _fetches(quorum, observer)
        }
    return sorted(controllers)


def _machines(evidence: Evidence) -> set[object]:
    return {(node.state and node.state.machine) or node.id for node in evidence.nodes.values() if not node.failure}


# Nodes ----------------------------------------------------------------------------------------------------------------


def _nodes_down(evidence: Evidence) -> Iterator[Finding]:
    assigned = {node for _, partition in _all_partitions(evidence) for node in partition.replicas}
    faulty = {node for finding in machine_faults(list(evidence.nodes.values())) for node in finding.nodes}
    for number in sorted({*evidence.nodes, *assigned}):
        if why := _why_down(evidence, number):
            advice = "Start it, or read its log. If it will not return, remove it from the cluster."
            if (node := evidence.nodes.get(number)) and node.broker and node.failure and not node.fenced:
                advice += " If it runs, correct its advertised.listeners: clients use that address too."
            if number in faulty:
                advice = f"See the finding {kinds.MACHINE_FAULT.name}, and read the node's log."
            role = "controller" if number in evidence.nodes and not evidence.nodes[number].broker else "broker"
            yield Finding(kinds.NODE_DOWN, f"{role} {number} {why}", advice, [number])


def _why_down(evidence: Evidence, number: int) -> str:
    node = evidence.nodes.get(number)
    if node is None:
        return "is down: it has replicas, and the cluster does not list it"
    if node.failure and not _is_hidden(evidence, node):
        return f"{'is down' if node.fenced else 'does not answer'}: {node.failure}"
    if node.fenced:
        return "answers, but is fenced: it is starting or stopping, or its heartbeats do not reach the controller"
    if node.state is not None and node.state.leader < 0 and evidence.quorum is not None:
        return "answers, but has no contact with the leader of the quorum"
    return ""


def _is_hidden(evidence: Evidence, node: NodeEvidence) -> bool:
    """Whether this is a controller that does not respond to this client, and is not known to have failed."""
    quorum = evidence.quorum
    if node.broker or not node.failure or evidence.leaderless:
        return False
    return quorum is None or any(voter.id == node.id and _fetches(quorum, voter) for voter in quorum.voters)


def _disks(node: NodeEvidence) -> Iterator[Finding]:
    advice = "Free space on it, enlarge it, or delete records for good: `odradek topic size` lists the largest topics."
    for disk in node.disks:
        name = f"the disk of node {node.id} ({disk.path})"
        if disk.failed:
            yield Finding(kinds.DISK_FAILED, f"{name} has failed", "Read the node's log; replace the disk.", [node.id])
        elif disk.full or (disk.total > 0 and disk.usable == 0):
            yield Finding(kinds.DISK_FULL, f"{name} is full: it takes no records", advice, [node.id])
        elif 0 < disk.usable < min(FULL_BYTES, FULL_SHARE * disk.total):
            yield Finding(kinds.DISK_FULL, f"{name} is full: only {sized(disk.usable)} are free", advice, [node.id])
        elif disk.total > 0 and 0 < disk.usable <= (1 - NEARLY_FULL) * disk.total:
            text = f"{name} is nearly full: {disk.usable >> 20} of {disk.total >> 20} MiB are free"
            yield Finding(kinds.DISK_NEARLY_FULL, text, advice, [node.id])


def _quarantine(node: NodeEvidence) -> Iterator[Finding]:
    if node.state is not None and (partitions := node.state.quarantined):
        text = f"node {node.id} does not serve {_some(len(partitions), 'damaged log')}: {_first(partitions)}"
        advice = (
            "Check its disk. A log is copied again from another replica. If there is none, stop the node: on its "
            f"machine, `odradek log repair {shlex.quote(node.state.disk.path)}` shows what a repair would lose."
        )
        yield Finding(kinds.QUARANTINE, text, advice, [node.id], len(partitions))


def _invalid_defaults(nodes: Sequence[NodeEvidence]) -> Iterator[Finding]:
    """Yield one finding for each rule that the defaults break, however many nodes report it."""
    reporters: dict[str, list[int]] = {}
    for node in nodes:
        if node.state is not None:
            for text in node.state.invalid_defaults:
                reporters.setdefault(text, []).append(node.id)
    for text, ids in reporters.items():
        advice = (
            f"`odradek broker describe {ids[0]} --all-configs` shows where each value is set. Correct it there: in the "
            "node's file, for that broker, or for the cluster."
        )
        yield Finding(kinds.INVALID_DEFAULTS, f"on {_named('node', ids)}: {text}", advice, ids)


def _bucket(node: NodeEvidence) -> Iterator[Finding]:
    if node.state is None or (bucket := node.state.bucket) is None:
        return
    free = f", and {sized(node.state.disk.usable)} of its disk are free" if node.state.disk.usable >= 0 else ""
    backlog = f"{sized(bucket.pending)} wait for their upload{free}"
    if bucket.failing:
        _, why, detail = bucket.failing[0]
        operations = ", ".join(failure[0] for failure in bucket.failing)
        text = f"the bucket fails for node {node.id} ({operations}: {f'{why}, {detail}' if detail else why}); {backlog}"
        check = "the keys and their rights" if why == DENIED else "the bucket, and the node's way to it"
        yield Finding(kinds.BUCKET_FAILING, text, f"Check {check}. Nothing is lost, but the disk fills.", [node.id])
    elif bucket.behind_ms is not None:
        text = f"the uploads of node {node.id} are behind by {lasting(bucket.behind_ms / 1000)}; {backlog}"
        advice = "Check the way to the bucket and the limit of uploads, or slow the producers."
        yield Finding(kinds.BUCKET_BEHIND, text, advice, [node.id])


def _different_defaults(nodes: Sequence[NodeEvidence]) -> Iterator[Finding]:
    """Yield a finding for each default of topics that has several values. A node that is fenced, or has no contact with
    the quorum, is left out: it may not know the cluster's dynamic settings yet."""
    nodes_by_value: dict[str, dict[str, list[int]]] = {}
    for node in nodes:
        if node.state is not None and node.state.leader >= 0 and not node.fenced:
            for setting, value in node.state.topic_defaults.items():
                nodes_by_value.setdefault(setting, {}).setdefault(value, []).append(node.id)
    for setting, values in sorted(nodes_by_value.items()):
        if len(values) > 1:
            listing = "; ".join(f"{value or 'empty'} on {_named('node', ids)}" for value, ids in values.items())
            advice = (
                "Give it the same value in the files of all nodes, and restart those that you have changed, one at a "
                "time. `odradek broker describe` shows where the value of each broker comes from."
            )
            text = f"the nodes have different defaults for topics in {setting}: {listing}"
            yield Finding(kinds.DEFAULTS_DIFFER, text, advice, min(values.values(), key=len))


def _upgrade(nodes: Sequence[NodeEvidence]) -> Iterator[Finding]:
    releases: dict[str, list[int]] = {}
    for node in nodes:
        if node.release is not None:
            releases.setdefault(node.release, []).append(node.id)
    if len(releases) > 1:
        text = "; ".join(f"{release} on {_named('node', ids)}" for release, ids in sorted(releases.items()))
        advice = (
            "Upgrade the remaining nodes one at a time, then run `odradek cluster upgrade`, "
            "which ends the way back to the earlier release."
        )
        yield Finding(kinds.UPGRADE, f"the nodes run different releases: {text}", advice)
        return
    for name in UPGRADED_FEATURES:
        features = [feature for node in nodes for feature in node.features if feature.name == name]
        level, highest = (
            max((feature.level for feature in features), default=0),
            min((feature.highest for feature in features), default=0),
        )
        if level < highest and not any(node.failure and node.broker for node in nodes):
            text = f"{name} is at level {level}, and the nodes support {highest}"
            yield Finding(
                kinds.UPGRADE,
                text,
                "When you are content with this release, run `odradek cluster upgrade`, "
                "which ends the way back to the earlier release.",
            )


# Partitions -----------------------------------------------------------------------------------------------------------

_TROUBLES = {
    kinds.OFFLINE: (
        "without a leader that serves",
        "Bring back a node with a replica: `odradek partition list --unavailable` names them.",
    ),
    kinds.BELOW_MIN_ISR: (
        "below min.insync.replicas, so writes with acks=all fail",
        "Bring back the missing replicas: `odradek partition list --under-replicated` names them.",
    ),
    kinds.UNDER_REPLICATED: (
        "under-replicated",
        "Bring back its node, or wait while it catches up: `odradek partition list --under-replicated` names them.",
    ),
}


def _all_partitions(evidence: Evidence) -> Iterator[tuple[TopicPartition, Partition]]:
    """Yield all partitions with their metadata, those of internal topics last. A finding names only the first few
    partitions, and these should be the user's own."""
    for name, topic in sorted((evidence.topics or {}).items(), key=lambda item: (is_internal(item[0]), item[0])):
        yield from ((TopicPartition(name, partition.number), partition) for partition in topic.partitions)


def _troubled_partitions(evidence: Evidence) -> dict[TopicPartition, TroubledPartition]:
    """Return the partitions that are offline or under-replicated.

    Without a quorum the metadata cannot change, so it still lists nodes that have failed since. These nodes, and
    damaged replicas, are not counted as in sync.
    """
    failed = {state.id for state in evidence.nodes.values() if state.failure and evidence.leaderless}
    damaged = _damaged_replicas(evidence)
    troubled = {}
    for partition, member in _all_partitions(evidence):
        if failed or damaged:
            isr = tuple(node for node in member.isr if node not in failed and (node, partition) not in damaged)
            member = member._replace(isr=isr, leader=member.leader if member.leader in isr else -1)
        if kind := partition_trouble(
            member, evidence.adding.get(partition, ()), evidence.isr_min.get(partition.topic, 0)
        ):
            troubled[partition] = TroubledPartition(kind, member)
    return troubled


def _damaged_replicas(evidence: Evidence) -> set[tuple[int, TopicPartition]]:
    return {
        (node.id, partition) for node in evidence.nodes.values() if node.state for partition in node.state.quarantined
    }


def _partitions(evidence: Evidence, troubled: Mapping[TopicPartition, TroubledPartition]) -> Iterator[Finding]:
    """Yield one finding for each kind of trouble among the `troubled` partitions. The usual advice, `odradek partition
    list`, only prints the metadata. So other advice is given if the metadata does not show the trouble: when the quorum
    has no leader, the logs are damaged, or the network of a running node is at fault."""
    blamed = blamed_nodes(list(evidence.nodes.values()))
    stalled = stalled_leaders(list(evidence.nodes.values()))
    damaged = {topic_partition for _, topic_partition in _damaged_replicas(evidence)}
    for kind, (what, advice) in _TROUBLES.items():
        affected = [topic_partition for topic_partition, partition in troubled.items() if partition.kind is kind]
        if not affected:
            continue
        states = [troubled[partition].state for partition in affected]
        missing = sorted({node for state in states for node in state.replicas if node not in state.isr})
        if evidence.leaderless:
            advice = "Bring back the quorum first: until then no other replica takes over."
        elif damaged.issuperset(affected):
            advice = f"Their logs are damaged: see the finding {kinds.QUARANTINE.name}."
        elif leaders := sorted(stalled.intersection(state.leader for state in states)):
            advice = f"Check the network of {_named('node', leaders)}, from which the other replicas cannot replicate."
        elif missing and blamed.issuperset(missing):
            advice = f"Check the network of {_named('node', missing)}: see the finding {kinds.MACHINE_FAULT.name}."
        text = f"{_some(len(affected), 'partition')} {what}: {_first(affected)}"
        throttle = evidence.leftover_throttle
        if throttle is not None and not set(throttle.partitions).isdisjoint(affected):
            remedy = f"{throttle.text[0].upper()}{throttle.text[1:]}."
            advice = remedy if set(throttle.partitions).issuperset(affected) else f"{remedy} For the others: {advice}"
        yield Finding(kind, text, advice, amount=len(affected))


def _stalled(evidence: Evidence, troubled: Mapping[TopicPartition, TroubledPartition]) -> Iterator[Finding]:
    """Yield a finding for the partitions that have a leader and make no progress: the leader reports that it commits
    nothing, or it does not respond."""
    reported = {
        (node.id, partition): cause
        for node in evidence.nodes.values()
        if node.state
        for partition, cause in node.state.stalled
    }
    stalled = stalled_leaders(list(evidence.nodes.values()))
    causes = {}
    for partition, member in _all_partitions(evidence):
        leader = evidence.nodes.get(member.leader)
        if leader is None or (partition in troubled and troubled[partition].kind is not kinds.UNDER_REPLICATED):
            continue
        if leader.id in stalled and (leader.id, partition) in reported:
            causes[partition] = leader.id
        elif leader.failure or (leader.id, partition) in reported:
            causes[partition] = reported.get((leader.id, partition), leader.id)
    if causes:
        nodes = sorted(set(causes.values()))
        text = (
            f"{_some(len(causes), 'partition')} without progress, waiting for {_named('node', nodes)}: {_first(causes)}"
        )
        advice = "Check the disk and the network there. Where other replicas can take over, they do so within a minute."
        yield Finding(kinds.STALLED, text, advice, nodes, len(causes))


def _hanging(evidence: Evidence) -> Iterator[Finding]:
    if hanging := evidence.hanging:
        where = _first([f"{producer.place} at offset {producer.start_offset}" for producer in hanging])
        text = f"{_some(len(hanging), 'transaction')} that no coordinator will end, where read_committed stops: {where}"
        (topic, partition), offset = hanging[0].place, hanging[0].start_offset
        abort = f"odradek txn abort --topic={topic} --partition {partition} --start-offset {offset}"
        advice = (
            f"`odradek txn find-hanging` lists them, and `{abort}` ends the first. "
            "Its records are then never committed."
        )
        yield Finding(kinds.HANGING_TRANSACTION, text, advice, amount=len(hanging))


def _mirrors(evidence: Evidence) -> Iterator[Finding]:
    if stopped := [mirror for mirror in evidence.mirrors if mirror.state == STOPPED]:
        where = _first(mirror.place for mirror in stopped)
        text = f"the mirror is stalled in {_some(len(stopped), 'partition')} ({where}): {stopped[0].problem}"
        advice = "`odradek mirror status` gives the reason for each."
        yield Finding(kinds.MIRROR_STOPPED, text, advice, amount=len(stopped))


# Text -----------------------------------------------------------------------------------------------------------------


def _gaps(evidence: Evidence, nodes: Sequence[NodeEvidence]) -> list[Gap]:
    """Return the checks that could not be made. A check that failed in the same way on several nodes is listed once."""
    shared: dict[Gap, list[int]] = {}
    for node in nodes:
        for gap in node.gaps:
            shared.setdefault(gap, []).append(node.id)
    gaps = [gap._replace(what=f"{gap.what} ({_named('node', ids)})") for gap, ids in shared.items()]
    hidden = [controller for controller in nodes if _is_hidden(evidence, controller)]
    gaps += [
        Gap(f"the disk and certificates of controller {controller.id}", controller.failure, essential=False)
        for controller in hidden
    ]
    return [*evidence.gaps, *gaps]


def _summary(evidence: Evidence) -> str:
    if not evidence.nodes:
        return "no node answered"
    responsive = sum(not node.failure for node in evidence.nodes.values())
    parts = [f"{responsive} of {_some(len(evidence.nodes), 'node')} answered"]
    if evidence.quorum is not None:
        parts.append(f"node {evidence.quorum.leader} leads {_some(len(evidence.quorum.voters), 'voter')}")
    if evidence.topics is not None:
        parts.append(_some(sum(len(topic.partitions) for topic in evidence.topics.values()), "partition"))
    return ", ".join(parts)


def _some(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"


def _named(noun: str, ids: Sequence[int]) -> str:
    *others, last = map(str, ids)
    return f"{noun}s {', '.join(others)} and {last}" if others else f"{noun} {last}"


def _first(items: Iterable[object]) -> str:
    names = list(map(str, items))
    return ", ".join(names[:NAMED_MAX]) + (f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else "")
