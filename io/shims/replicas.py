"""These shims implement `kafka-reassign-partitions.sh` and `kafka-leader-election.sh`."""

import argparse
import json
from collections.abc import Sequence

from odradek.io.base.errors import Failed, Usage
from odradek.io.cli.operate.partition import reassignment_file, report_election, with_fewer_replicas
from odradek.io.cli.shared.destructive import announce
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.cluster import brokers
from odradek.io.client.admin.partitions import PREFERRED, UNCLEAN, elect, reassign, reassignments
from odradek.io.client.admin.throttles import throttle, unthrottle
from odradek.io.shims.options import INT, LONG, Options, connect, ids, joined, required
from odradek.io.tools.balance.cancelling import cancel_reassignments
from odradek.io.tools.balance.model import Impossible, Load, Site, Wishes
from odradek.io.tools.balance.planner import plan
from odradek.io.tools.destructive import steps
from odradek.io.tools.formats.json_files import json_file, json_rows

Assignment = dict[TopicPartition, tuple[int, ...]]


def reassignment(argv: list[str]) -> None:
    options = Options("kafka-reassign-partitions", "Move partitions between brokers.")
    options.actions("generate execute verify cancel list")
    options.values("topics-to-move-json-file reassignment-json-file")
    options.values("broker-list", ids)
    options.values("throttle timeout replica-alter-log-dirs-throttle", LONG, -1)
    options.flags("additional preserve-throttles disable-rack-aware disallow-replication-factor-change")
    args = options.parse_args(argv)
    act = {"execute": _execute, "verify": _verify, "cancel": _cancel}.get(args.action)
    targets = {} if act is None else reassignment_file(required(args, "reassignment-json-file"))
    with connect(args) as client:
        if act is not None:
            act(client, args, dict(sorted(targets.items())))
        elif args.action == "generate":
            _generate(client, args)
        else:
            _list(client)


def _rows(path: str, field: str, *keys: str) -> list[list[str]]:
    return json_rows(path, field, json.dumps(dict.fromkeys(keys, "...")), lambda row: [str(row[key]) for key in keys])


def _current(client: Client, names: Sequence[str]) -> Assignment:
    topics = client.topics(dict.fromkeys(names))
    return {
        TopicPartition(name, partition.number): partition.replicas
        for name in sorted(topics)
        for partition in topics[name].partitions
    }


def _json(assignment: Assignment) -> str:
    rows = [{**at._asdict(), "replicas": nodes, "log_dirs": ["any"] * len(nodes)} for at, nodes in assignment.items()]
    return json.dumps({"version": 1, "partitions": rows}, separators=(",", ":"))


def _generate(client: Client, args: argparse.Namespace) -> None:
    """Print the current and a proposed assignment for `--generate`. Unlike Kafka's proposal, it leaves replicas where
    they are if it can."""
    names = [name for (name,) in _rows(required(args, "topics-to-move-json-file"), "topics", "topic")]
    racks = {node.id: None if args.disable_rack_aware else node.rack for node in brokers(client)}
    wanted = set(required(args, "broker-list"))
    if unknown := wanted - racks.keys():
        raise Failed(f"Unknown broker id {joined(sorted(unknown))}")
    proposed = current = _current(client, names)
    for leaving in (sorted({node for nodes in current.values() for node in nodes} - wanted), []):
        loads = [Load(*partition, nodes) for partition, nodes in proposed.items()]
        try:
            moves = plan(
                [Site(node, racks[node]) for node in wanted], loads, Wishes(remove=tuple(leaving), tolerance=0)
            )
        except Impossible as error:
            raise Failed(str(error)) from None
        proposed = proposed | {TopicPartition(*change.load[:2]): change.replicas for change in moves.changes}
    print(f"Current partition replica assignment\n{_json(current)}\n")
    print(f"Proposed partition reassignment configuration\n{_json(proposed)}")


def _execute(client: Client, args: argparse.Namespace, targets: Assignment) -> None:
    if any(set(row.get("log_dirs") or ()) - {"any"} for row in json_file(args.reassignment_json_file)["partitions"]):
        raise Failed('replicas cannot be moved between directories: use "any" in log_dirs')
    if reassignments(client) and not args.additional:
        raise Failed("Cannot execute because there is an existing partition assignment.  Use --additional.")
    current = _current(client, [partition.topic for partition in targets])
    print(f"Current partition replica assignment\n\n{_json({at: current[at] for at in targets if at in current})}\n")
    print("Save this to use as the --reassignment-json-file option during rollback")
    if args.throttle >= 0:
        running = {partition: move.target for partition, move in reassignments(client).items()}
        throttle(client, running | targets, args.throttle)
        print("Warning: the throttle stays until you run --verify after the reassignment has completed.")
        print(f"The inter-broker throttle limit was set to {args.throttle} B/s")
    shrinking = with_fewer_replicas(client, current, targets)
    reassign(client, targets, same_factor=args.disallow_replication_factor_change).checked()
    print(f"Successfully started partition reassignment{'s' * (len(targets) > 1)} for {joined(targets)}")
    announce(client, steps.removing_replicas(shrinking))


def _verify(client: Client, args: argparse.Namespace, targets: Assignment) -> None:
    moving, current = reassignments(client), _current(client, [partition.topic for partition in targets])
    print("Status of partition reassignment:")
    for planned, nodes in targets.items():
        if planned in moving or current.get(planned) == nodes:
            print(
                f"Reassignment of partition {planned} is {'still in progress' if planned in moving else 'completed'}."
            )
        else:
            replicas = f"{joined(current.get(planned, ()))} rather than {joined(nodes)}"
            print(f"There is no active reassignment of partition {planned}, but replica set is {replicas}.")
    print()
    if not moving:
        _clear(client, args, targets)


def _cancel(client: Client, args: argparse.Namespace, targets: Assignment) -> None:
    if active := [partition for partition in reassignments(client) if partition in targets]:
        cancellation = cancel_reassignments(client, active)
        if cancelled := cancellation.outcomes.succeeded:
            print(f"Successfully cancelled partition reassignment{'s' * (len(cancelled) > 1)} for: {joined(cancelled)}")
        for step in cancellation.described():
            announce(client, step)
        if errors := cancellation.outcomes.errors:
            raise Failed("; ".join(map(str, errors.values())))
    else:
        print("None of the specified partition reassignments are active.")
    _clear(client, args, targets)


def _clear(client: Client, args: argparse.Namespace, targets: Assignment) -> None:
    if not args.preserve_throttles:
        topics, nodes = sorted({partition.topic for partition in targets}), sorted(client.nodes())
        print(f"Clearing broker-level throttles on broker{'s' * (len(nodes) > 1)} {joined(nodes)}")
        print(f"Clearing topic-level throttles on topic{'s' * (len(topics) > 1)} {joined(topics)}")
        unthrottle(client, topics, nodes)


def _list(client: Client) -> None:
    moving = reassignments(client)
    print("Current partition reassignments:" if moving else "No partition reassignments found.")
    for partition, move in moving.items():
        print(f"{partition}:", *(f"{name}: {joined(nodes)}." for name, nodes in move._asdict().items() if nodes))


def election(argv: list[str]) -> int:
    options = Options("kafka-leader-election", "Elect leaders.", ["--admin.config"])
    options.add_argument("--election-type", type=str.upper, choices=("PREFERRED", "UNCLEAN"), required=True)
    options.values("topic path-to-json-file")
    options.values("partition", INT)
    options.flags("all-topic-partitions")
    args = options.parse_args(argv)
    if sum(map(bool, (args.topic, args.path_to_json_file, args.all_topic_partitions))) != 1:
        raise Usage("use one of --topic, --all-topic-partitions and --path-to-json-file")
    partitions = [TopicPartition(args.topic, required(args, "partition"))] if args.topic else None
    if path := args.path_to_json_file:
        try:
            partitions = [
                TopicPartition(topic, INT(number)) for topic, number in _rows(path, "partitions", "topic", "partition")
            ]
        except argparse.ArgumentTypeError as error:
            raise Failed(f"{path}: {error}") from None
    with connect(args) as client:
        outcomes = elect(client, partitions, UNCLEAN if args.election_type == "UNCLEAN" else PREFERRED)
        if args.election_type == "UNCLEAN" and outcomes.succeeded:
            announce(client, steps.electing_uncleanly(outcomes.succeeded))
    return report_election(outcomes, args.election_type)
