"""The one judgement of a cluster's health, for the command, the console and the metrics.

Knows: the rules, and the advice for each finding.  Does not know: any cluster, the clock, output.
Invariant: `judge` is pure.  What is not known gives a gap, never a finding and never health.
"""

import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime

from odradek.core.events import DENIED
from odradek.core.quorum.level import FEATURE
from odradek.core.raft.voters import NO_DIRECTORY
from odradek.io.base.text import lasting, sized
from odradek.io.client import Partition, TopicPartition
from odradek.io.client.admin.cluster import Quorum, Replica
from odradek.io.tools.health import findings as kinds
from odradek.io.tools.health.bucket import unreadable_records
from odradek.io.tools.health.elections import election_findings
from odradek.io.tools.health.evidence import Evidence, Gap, NodeEvidence
from odradek.io.tools.health.findings import KINDS, Finding, Health, Kind, TroubledPartition
from odradek.io.tools.mirror.status import STOPPED

FETCH_GAP_MS = 5000
"""A member of the quorum that has not fetched for so long is not counted.  An idle one fetches twice a second."""

NEARLY_FULL = 0.95
FULL_BYTES = 1 << 20
FULL_SHARE = 0.01
"""A disk with less free space than both of these has no room for a batch, even if no write has failed on it yet."""

CERTIFICATE_SHARE = 0.1
"""A certificate is about to expire in this last share of its life, as in the log of its node."""

NAMED_MAX = 3
UPGRADED_FEATURES = (FEATURE, "metadata.version")


def judge(evidence: Evidence) -> Health:
    """The findings, the most urgent first, and what could not be checked."""
    nodes = [evidence.nodes[node] for node in sorted(evidence.nodes)]
    troubled = _troubled_partitions(evidence)
    found = [*_quorum(evidence), *_nodes_down(evidence), *_partitions(evidence, troubled), *_upgrade(nodes)]
    for node in nodes:
        found += [*_disks(node), *_certificates(node, evidence.at), *_quarantine(node), *_bucket(node)]
    for one in evidence.shortfalls:
        text = f"{one.topic} has {_some(one.replicas, 'replica')} of a partition, and should have {one.wanted}"
        found.append(Finding(kinds.INTERNAL_TOPIC, text, f"Run `{one.command}`."))
    found += [*_hanging(evidence), *_mirrors(evidence), *unreadable_records(nodes)]
    found += election_findings(nodes)
    found.sort(key=lambda one: KINDS.index(one.kind))
    return Health(evidence.at, evidence.cluster_id, found, _gaps(evidence, nodes), nodes, _summary(evidence), troubled)


def partition_trouble(one: Partition, adding: Collection[int], isr_min: int) -> Kind | None:
    """What is wrong with a partition.  `adding` are the new replicas of its reassignment."""
    if one.leader < 0:
        return kinds.OFFLINE
    if not one.is_under_replicated(adding):
        return None
    return kinds.BELOW_MIN_ISR if len(one.isr) < isr_min else kinds.UNDER_REPLICATED


# The quorum -----------------------------------------------------------------------------------------------------------


def _quorum(evidence: Evidence) -> Iterator[Finding]:
    quorum = evidence.quorum
    if evidence.leaderless:
        yield _no_quorum(evidence)
    if quorum is None:
        return
    replaced = [one.id for one in quorum.voters if _is_replaced(evidence, quorum, one)]
    for node in replaced:
        text = f"voter {node} is gone: node {node} runs with another data directory, and does not vote"
        advice = f"Run `odradek cluster remove-controller {node}`. Then, on its machine, {_add_controller(evidence)}."
        yield Finding(kinds.VOTER_LOST, text, advice, [node])
    voters = [one.id for one in quorum.voters]
    if idle := [node for node in _controllers(evidence, quorum) if node not in voters]:
        text = f"{_named('controller', idle)} {'does' if len(idle) == 1 else 'do'} not vote"
        advice = f"Stop a controller that was removed. On the machine of each other one, {_add_controller(evidence)}."
        yield Finding(kinds.NOT_A_VOTER, text, advice, idle)
    lost = [one.id for one in quorum.voters if one.id in replaced or not _votes(evidence, quorum, one)]
    alive = len(voters) - len(lost)
    if alive <= len(voters) // 2 + 1 and (len(voters) > 1 or len(_machines(evidence)) > 1):
        text = f"one more loss stops the quorum: {alive} of {_some(len(voters), 'voter')} in contact with the leader"
        advice = f"Bring back {_named('voter', lost)}" if lost else "Use three voters on three machines"
        yield Finding(kinds.QUORUM_AT_RISK, text, f"{advice}, and stop no voter until then.", lost)


def _add_controller(evidence: Evidence) -> str:
    """The command runs on another machine, so it names a node even if the reader's shell knows the cluster."""
    answered = [node for node in evidence.nodes.values() if node.address and not node.failure and not node.fenced]
    brokers = "".join(f" -b {shlex.quote(str(node.address))}" for node in answered[:1])
    return f"run `odradek cluster add-controller --config FILE{brokers}`, where FILE has the settings of that node"


def _no_quorum(evidence: Evidence) -> Finding:
    voters = {node for one in evidence.nodes.values() if one.state for node in one.state.voters}
    silent = sorted(one.id for one in evidence.nodes.values() if one.failure and (not voters or one.id in voters))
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
    """All times are those of the leader's clock."""
    now = max(one.fetched_ms for one in (*quorum.voters, *quorum.observers))
    return member.id == quorum.leader or (member.fetched_ms >= 0 and now - member.fetched_ms <= FETCH_GAP_MS)


def _votes(evidence: Evidence, quorum: Quorum, voter: Replica) -> bool:
    """A broker that does not answer has failed since its last fetch.  The port of a controller may be closed to us."""
    node = evidence.nodes.get(voter.id)
    silent = node is not None and node.broker and bool(node.failure) and voter.id != quorum.leader
    return _fetches(quorum, voter) and not silent


def _is_replaced(evidence: Evidence, quorum: Quorum, voter: Replica) -> bool:
    node = evidence.nodes.get(voter.id)
    if voter.directory == NO_DIRECTORY:
        return False
    if node is not None and node.state is not None:
        return node.state.directory != voter.directory
    return not _fetches(quorum, voter) and any(one.id == voter.id and _fetches(quorum, one) for one in quorum.observers)


def _controllers(evidence: Evidence, quorum: Quorum) -> list[int]:
    """The nodes that say they are controllers, and the observers that are no brokers."""
    found = {one.id for one in evidence.nodes.values() if one.state is not None and one.state.controller}
    if any(one.broker for one in evidence.nodes.values()):
        found |= {one.id for one in quorum.observers if one.id not in evidence.nodes and _fetches(quorum, one)}
    return sorted(found)


def _machines(evidence: Evidence) -> set[object]:
    return {(one.state and one.state.machine) or one.id for one in evidence.nodes.values() if not one.failure}


# Nodes ----------------------------------------------------------------------------------------------------------------


def _nodes_down(evidence: Evidence) -> Iterator[Finding]:
    assigned = {node for _, one in _all_partitions(evidence) for node in one.replicas}
    for number in sorted({*evidence.nodes, *assigned}):
        if why := _why_down(evidence, number):
            advice = "Start it, or read its log. If it will not return, remove it from the cluster."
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
    """Whether this is a controller that does not answer us, and is not known to have failed."""
    quorum = evidence.quorum
    if node.broker or not node.failure or evidence.leaderless:
        return False
    return quorum is None or any(one.id == node.id and _fetches(quorum, one) for one in quorum.voters)


def _disks(node: NodeEvidence) -> Iterator[Finding]:
    room = "Free space on it, enlarge it, or delete records: `odradek topic size` lists the largest topics."
    for disk in node.disks:
        name = f"the disk of node {node.id} ({disk.path})"
        if disk.failed:
            yield Finding(kinds.DISK_FAILED, f"{name} has failed", "Read the node's log; replace the disk.", [node.id])
        elif disk.full or (disk.total > 0 and disk.usable == 0):
            yield Finding(kinds.DISK_FULL, f"{name} is full: it takes no records", room, [node.id])
        elif 0 < disk.usable < min(FULL_BYTES, FULL_SHARE * disk.total):
            yield Finding(kinds.DISK_FULL, f"{name} is full: only {sized(disk.usable)} are free", room, [node.id])
        elif disk.total > 0 and 0 < disk.usable <= (1 - NEARLY_FULL) * disk.total:
            text = f"{name} is nearly full: {disk.usable >> 20} of {disk.total >> 20} MiB are free"
            yield Finding(kinds.DISK_NEARLY_FULL, text, room, [node.id])


def _certificates(node: NodeEvidence, now: float) -> Iterator[Finding]:
    for listener, begins, expires in node.certificates:
        if now > expires - CERTIFICATE_SHARE * (expires - begins):
            kind, verb = (
                (kinds.CERTIFICATE_EXPIRED, "expired") if now > expires else (kinds.CERTIFICATE_EXPIRING, "expires")
            )
            when = f"{datetime.fromtimestamp(expires, UTC):%Y-%m-%d %H:%M} UTC"
            text = f"the certificate of node {node.id} for {listener} {verb} at {when}"
            yield Finding(kind, text, "Renew it. Odradek reads the new files without a restart.", [node.id])


def _quarantine(node: NodeEvidence) -> Iterator[Finding]:
    if node.state is not None and (places := node.state.quarantined):
        text = f"node {node.id} does not serve {_some(len(places), 'damaged log')}: {_first(places)}"
        advice = (
            "Check its disk. A log is copied again from another replica. If there is none, stop the node: on its "
            f"machine, `odradek log repair {shlex.quote(node.state.disk.path)}` shows what a repair would lose."
        )
        yield Finding(kinds.QUARANTINE, text, advice, [node.id], len(places))


def _bucket(node: NodeEvidence) -> Iterator[Finding]:
    if node.state is None or (bucket := node.state.bucket) is None:
        return
    free = f", and {sized(node.state.disk.usable)} of its disk are free" if node.state.disk.usable >= 0 else ""
    room = f"{sized(bucket.pending)} wait for their upload{free}"
    if bucket.failing:
        _, why, detail = bucket.failing[0]
        operations = ", ".join(one[0] for one in bucket.failing)
        text = f"the bucket fails for node {node.id} ({operations}: {f'{why}, {detail}' if detail else why}); {room}"
        check = "the keys and their rights" if why == DENIED else "the bucket, and the node's way to it"
        yield Finding(kinds.BUCKET_FAILING, text, f"Check {check}. Nothing is lost, but the disk fills.", [node.id])
    elif bucket.behind_ms is not None:
        text = f"the uploads of node {node.id} are behind by {lasting(bucket.behind_ms / 1000)}; {room}"
        advice = "Check the way to the bucket and the limit of uploads, or slow the producers."
        yield Finding(kinds.BUCKET_BEHIND, text, advice, [node.id])
    if bucket.disputed:
        text = f"node {node.id} deletes no objects: a copy of this cluster has written to {bucket.incarnation}/"
        advice = "Stop the copy. Then delete the folder description/ there, and restart the brokers one by one."
        yield Finding(kinds.BUCKET_HELD, text, advice, [node.id])
    elif places := bucket.stranded:
        text = f"the bucket does not reach the logs of node {node.id}, which does not upload them: {_first(places)}"
        advice = "Copy their folders in the bucket. Then delete their records before the local start."
        yield Finding(kinds.BUCKET_HELD, text, advice, [node.id])


def _upgrade(nodes: Sequence[NodeEvidence]) -> Iterator[Finding]:
    releases: dict[str, list[int]] = {}
    for node in nodes:
        if node.release is not None:
            releases.setdefault(node.release, []).append(node.id)
    if len(releases) > 1:
        text = "; ".join(f"{release} on {_named('node', ids)}" for release, ids in sorted(releases.items()))
        advice = "Upgrade the remaining nodes one at a time, then run `odradek cluster upgrade`."
        yield Finding(kinds.UPGRADE, f"the nodes run different releases: {text}", advice)
        return
    for name in UPGRADED_FEATURES:
        rows = [one for node in nodes for one in node.features if one.name == name]
        level, highest = max((one.level for one in rows), default=0), min((one.highest for one in rows), default=0)
        if level < highest and not any(node.failure and node.broker for node in nodes):
            text = f"{name} is at level {level}, and the nodes support {highest}"
            yield Finding(
                kinds.UPGRADE, text, "When you will not go back to the old release, run `odradek cluster upgrade`."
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
    for name, topic in sorted((evidence.topics or {}).items()):
        yield from ((TopicPartition(name, one.number), one) for one in topic.partitions)


def _troubled_partitions(evidence: Evidence) -> dict[TopicPartition, TroubledPartition]:
    """Without a quorum the metadata does not change, and still lists the nodes that have failed since."""
    failed = {one.id for one in evidence.nodes.values() if one.failure and evidence.leaderless}
    damaged = _damaged_replicas(evidence)
    troubled = {}
    for place, one in _all_partitions(evidence):
        if failed or damaged:
            isr = tuple(node for node in one.isr if node not in failed and (node, place) not in damaged)
            one = one._replace(isr=isr, leader=one.leader if one.leader in isr else -1)
        if kind := partition_trouble(one, evidence.adding.get(place, ()), evidence.isr_min.get(place.topic, 0)):
            troubled[place] = TroubledPartition(kind, one)
    return troubled


def _damaged_replicas(evidence: Evidence) -> set[tuple[int, TopicPartition]]:
    return {(node.id, place) for node in evidence.nodes.values() if node.state for place in node.state.quarantined}


def _partitions(evidence: Evidence, troubled: Mapping[TopicPartition, TroubledPartition]) -> Iterator[Finding]:
    """`partition list` prints the metadata, so it is recommended only where the metadata shows the trouble."""
    damaged = {place for _, place in _damaged_replicas(evidence)}
    for kind, (what, advice) in _TROUBLES.items():
        places = [place for place, partition in troubled.items() if partition.kind is kind]
        if not places:
            continue
        if evidence.leaderless:
            advice = "Bring back the quorum first: until then no other replica takes over."
        elif damaged.issuperset(places):
            advice = f"Their logs are damaged: see the finding {kinds.QUARANTINE.name}."
        yield Finding(kind, f"{_some(len(places), 'partition')} {what}: {_first(places)}", advice, amount=len(places))


def _hanging(evidence: Evidence) -> Iterator[Finding]:
    if hanging := evidence.hanging:
        where = _first([f"{one.place} at offset {one.start_offset}" for one in hanging])
        text = f"{_some(len(hanging), 'transaction')} that no coordinator will end, where read_committed stops: {where}"
        (topic, partition), offset = hanging[0].place, hanging[0].start_offset
        abort = f"odradek txn abort --topic={topic} --partition {partition} --start-offset {offset}"
        advice = f"`odradek txn find-hanging` lists them, and `{abort}` ends the first."
        yield Finding(kinds.HANGING_TRANSACTION, text, advice, amount=len(hanging))


def _mirrors(evidence: Evidence) -> Iterator[Finding]:
    if stopped := [one for one in evidence.mirrors if one.state == STOPPED]:
        where = _first(one.place for one in stopped)
        text = f"the mirror stands still in {_some(len(stopped), 'partition')} ({where}): {stopped[0].problem}"
        advice = "`odradek mirror status` gives the reason for each."
        yield Finding(kinds.MIRROR_STOPPED, text, advice, amount=len(stopped))


# Text -----------------------------------------------------------------------------------------------------------------


def _gaps(evidence: Evidence, nodes: Sequence[NodeEvidence]) -> list[Gap]:
    """A gap that several nodes have is named once."""
    shared: dict[Gap, list[int]] = {}
    for node in nodes:
        for gap in node.gaps:
            shared.setdefault(gap, []).append(node.id)
    found = [gap._replace(what=f"{gap.what} ({_named('node', ids)})") for gap, ids in shared.items()]
    hidden = [one for one in nodes if _is_hidden(evidence, one)]
    found += [Gap(f"the disk and certificates of controller {one.id}", one.failure, essential=False) for one in hidden]
    return [*evidence.gaps, *found]


def _summary(evidence: Evidence) -> str:
    if not evidence.nodes:
        return "no node answered"
    answered = sum(not one.failure for one in evidence.nodes.values())
    parts = [f"{answered} of {_some(len(evidence.nodes), 'node')} answered"]
    if evidence.quorum is not None:
        parts.append(f"node {evidence.quorum.leader} leads {_some(len(evidence.quorum.voters), 'voter')}")
    if evidence.topics is not None:
        parts.append(_some(sum(len(one.partitions) for one in evidence.topics.values()), "partition"))
    return ", ".join(parts)


def _some(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"


def _named(noun: str, ids: Sequence[int]) -> str:
    *others, last = map(str, ids)
    return f"{noun}s {', '.join(others)} and {last}" if others else f"{noun} {last}"


def _first(items: Iterable[object]) -> str:
    names = list(map(str, items))
    return ", ".join(names[:NAMED_MAX]) + (f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else "")
