"""The command `odradek cluster` describes a cluster, in the terms and columns of Kafka's tools.

Only the verb `describe` is implemented here; the other verbs are in files of their own.

Invariant: a value that the cluster did not report is shown as `-`, never as 0.
"""

import json
from collections.abc import Iterable

from odradek.core.controller.state.identity import id_text
from odradek.core.raft.voters import NO_DIRECTORY
from odradek.io.base.text import shown
from odradek.io.cli.shared.lazily import verb_in as _in
from odradek.io.cli.shared.listings import output_option, show_result
from odradek.io.cli.shared.tables import table
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, run, verbs
from odradek.io.client.admin.cluster import Described, Quorum, Replica, describe_as_allowed
from odradek.io.client.admin.releases import releases

PROG = "odradek cluster"
REPLICATION = ("NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status")


def main(argv: list[str]) -> int:
    """Run `odradek cluster …`; returns the exit code."""
    table = {
        "describe": (describe, "show nodes, quorum and features"),
        "health": (_in("operate.health", "health"), "ask every node; say what is wrong, and what to do"),
        "check": (_in("operate.check", "check"), "is it ready for production? show each gap, and how to close it"),
        "init": (_in("operate.cluster_init", "init"), "write the certificates and settings of a secured cluster"),
        "dev": (_in("start.cluster_dev", "dev"), "run several nodes on this machine"),
        "rebalance": (_in("operate.rebalance", "rebalance"), "spread replicas and leaders; empty or fill brokers"),
        "serve": (_in("start.machine", "serve"), "use all cores of this machine: a supervised node for each"),
        "add-controller": (_in("operate.members", "add_controller"), "make a controller a voter"),
        "remove-controller": (_in("operate.members", "remove_controller"), "remove a controller from the voters"),
        "unregister": (_in("operate.members", "unregister"), "remove a broker that will not return"),
        "upgrade": (_in("operate.upgrade", "upgrade"), "enable the new features after all nodes were upgraded"),
    }
    return run(lambda rest: verbs(PROG, "Clusters of several nodes.", table, rest), argv)


def describe(argv: list[str]) -> int:
    """Run `odradek cluster describe`, which shows the quorum, the brokers, the features and each node's release."""
    parser = Parser(
        f"{PROG} describe",
        "Show the quorum as kafka-metadata-quorum does, then the brokers, the features and each node's release.",
        "examples:\n  odradek cluster describe\n  odradek cluster describe -o json | jq '.quorum.leader'",
    )
    output_option(parser, "one object")
    add_cluster_options(parser, controllers=True)
    args = parser.parse_args(argv)
    with client(args) as connected:
        description = describe_as_allowed(connected)
        running = {node.node: node.release for node in releases(connected, description)}
    text = f"{_text(description)}\n{table(('Node', 'Release'), running.items())}".removesuffix("\n")
    by_node = [{"node": node, "release": release} for node, release in running.items()]
    show_result(args.output, text, **_object(description), releases=by_node)
    return 0


# Text output ----------------------------------------------------------------------------------------------------------


def _text(description: Described) -> str:
    quorum = description.quorum
    parts = []
    if quorum is not None:
        parts.append(table(REPLICATION, replication_rows(quorum)))
    states = {None: None, False: "unfenced", True: "fenced"}
    if description.nodes is not None:
        rows = [(node.id, node.address, node.rack, states[node.fenced]) for node in description.nodes]
        parts.append(table(("Broker", "Address", "Rack", "State"), rows))
    if description.features:
        head = ("Feature", "SupportedMinVersion", "SupportedMaxVersion", "FinalizedVersionLevel")
        parts.append(table(head, description.features))
    return "\n".join([status_text(description), *parts])


def status_text(description: Described) -> str:
    lines = [("ClusterId", description.id), *(() if description.quorum is None else _status(description.quorum))]
    return "".join(f"{name + ':':<24}{shown(value)}\n" for name, value in lines)


def _status(quorum: Quorum) -> list[tuple[str, str]]:
    """Return the (label, value) pairs that `kafka-metadata-quorum describe --status` prints."""
    ends = [max(0, voter.end) for voter in quorum.voters]
    leader = _leader(quorum)
    last = min(quorum.voters, key=lambda voter: voter.end, default=None)
    behind_ms = -1
    if leader is not None and last is not None:
        known = min(leader.caught_up_ms, last.caught_up_ms) >= 0  # A voter that never fetched has no such time.
        behind_ms = 0 if last.end == leader.end else leader.caught_up_ms - last.caught_up_ms if known else -1
    return [
        ("LeaderId", str(quorum.leader)),
        ("LeaderEpoch", str(quorum.epoch)),
        ("HighWatermark", str(quorum.high_watermark)),
        ("MaxFollowerLag", str(max(ends) - min(ends) if ends else -1)),
        ("MaxFollowerLagTimeMs", str(behind_ms)),
        ("CurrentVoters", _members(quorum.voters)),
        ("CurrentObservers", _members(quorum.observers)),
    ]


def _leader(quorum: Quorum) -> Replica | None:
    return next((voter for voter in quorum.voters if voter.id == quorum.leader), None)


def _members(replicas: Iterable[Replica]) -> str:
    return f"[{', '.join(json.dumps(_member(replica)) for replica in replicas)}]"


def _member(replica: Replica) -> dict[str, object]:
    """Return the JSON object that `kafka-metadata-quorum` prints for a voter or an observer. It includes the endpoints
    only if they are known."""
    fields: dict[str, object] = {"id": replica.id, "directoryId": _directory(replica)}
    return {**fields, "endpoints": replica.endpoints} if replica.endpoints else fields


def _directory(replica: Replica) -> str | None:
    return None if replica.directory == NO_DIRECTORY else id_text(replica.directory)


def replication_rows(quorum: Quorum) -> list[tuple[object, ...]]:
    leader = _leader(quorum)
    end = -1 if leader is None else leader.end
    roles = [
        *(("Leader", replica) for replica in quorum.voters if replica is leader),
        *(("Follower", replica) for replica in quorum.voters if replica is not leader),
        *(("Observer", replica) for replica in quorum.observers),
    ]
    return [
        (
            replica.id,
            _directory(replica),
            replica.end,
            None if end < 0 else end - replica.end,
            replica.fetched_ms,
            replica.caught_up_ms,
            role,
        )
        for role, replica in roles
    ]


# JSON output ----------------------------------------------------------------------------------------------------------


def _object(description: Described) -> dict[str, object]:
    quorum = description.quorum
    return {
        "cluster_id": description.id,
        "controller": description.controller,
        "quorum": None
        if quorum is None
        else {
            "leader": quorum.leader,
            "leader_epoch": quorum.epoch,
            "high_watermark": quorum.high_watermark,
            "voters": [_state(voter) for voter in quorum.voters],
            "observers": [_state(observer) for observer in quorum.observers],
        },
        "brokers": None
        if description.nodes is None
        else [
            {
                "broker": node.id,
                "host": node.address.host,
                "port": node.address.port,
                "rack": node.rack,
                "fenced": node.fenced,
            }
            for node in description.nodes
        ],
        "features": {
            feature.name: {"lowest": feature.lowest, "highest": feature.highest, "level": feature.level}
            for feature in description.features
        },
    }


def _state(replica: Replica) -> dict[str, object]:
    return {
        "node": replica.id,
        "directory_id": _directory(replica),
        "endpoints": list(replica.endpoints),
        "log_end_offset": replica.end,
        "last_fetch_timestamp": replica.fetched_ms,
        "last_caught_up_timestamp": replica.caught_up_ms,
    }
