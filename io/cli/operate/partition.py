"""This module implements `odradek partition`, with the verbs list, reassign, elect and losses.

It reports results in the words of Kafka's tools, and reads their JSON format of a reassignment.

Invariant: the exit code is 0 exactly if all named partitions are in the requested state.
"""

import argparse
import json
import sys
from collections.abc import Iterable, Mapping, Sequence
from contextlib import nullcontext
from typing import Any

from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.runtime import monotonic
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_errors, show_result, show_rows
from odradek.io.cli.shared.places import FORM, partitions_named, topic_names
from odradek.io.cli.shared.progress import StatusLine
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, run, verbs
from odradek.io.cli.shared.value_types import rate
from odradek.io.client import Client, Partition, TopicPartition, missing
from odradek.io.client.admin.partitions import (
    PREFERRED,
    UNCLEAN,
    Move,
    Outcomes,
    await_replicas,
    elect,
    reassign,
    reassignments,
)
from odradek.io.client.admin.throttles import throttled
from odradek.io.client.errors import ClientError, Unsupported, is_denied
from odradek.io.client.retries import Results
from odradek.io.client.tasks import sleep
from odradek.io.tools.balance.cancelling import cancel_reassignments
from odradek.io.tools.balance.throttling import Throttle
from odradek.io.tools.balance.watching import CopyWatch, verify
from odradek.io.tools.destructive import steps
from odradek.io.tools.formats.json_files import json_rows, whole_number

PROG = "odradek partition"
COLUMNS = ("TOPIC", "PARTITION", "LEADER", "REPLICAS", "ISR", "ADDING", "REMOVING")
RESULT_COLUMNS = ("TOPIC", "PARTITION", "RESULT")
POLL_S = 0.5


def main(argv: list[str]) -> int:
    """Run `odradek partition …`; returns the exit code."""
    table = {
        "list": (listing, "show leaders and replicas"),
        "reassign": (reassigning, "move partitions to other brokers"),
        "elect": (electing, "make the preferred replicas leaders again"),
        "losses": (_losses, "show or dismiss the records that unclean elections gave up"),
    }
    return run(lambda rest: verbs(PROG, "Partitions: their leaders and replicas.", table, rest), argv)


def _losses(argv: list[str]) -> int:
    from odradek.io.cli.operate.losses import losses  # noqa: PLC0415 (the other verbs start faster without it)

    return losses(argv)


# list -----------------------------------------------------------------------------------------------------------------


def listing(argv: list[str]) -> int:
    """Run `odradek partition list`, which shows the leader and the replicas of each partition."""
    parser = Parser(
        f"{PROG} list",
        "Show partitions with their leaders and replicas, one per line.",
        "examples:\n"
        "  odradek partition list\n"
        "  odradek partition list --under-replicated\n"
        "  odradek partition list events:0,1 -o json | jq .isr",
    )
    parser.add_argument("places", nargs="*", metavar=FORM)
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--under-replicated", action="store_true", help="only those with replicas that are not in sync")
    which.add_argument("--unavailable", action="store_true", help="only those without a leader")
    which.add_argument("--reassigning", action="store_true", help="only those that are being moved")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    with client(args) as connected:
        partitions = partitions_named(connected, args.places) if args.places else None
        topics = connected.metadata(topic_names(args.places) or None).topics
        knows_moves = True
        try:
            moves = reassignments(connected)
        except ClientError as error:
            if args.reassigning:
                raise
            # If the controller does not respond, the leaders and the replicas may be out of date too.
            with missing.optional() if is_denied(error) or isinstance(error, Unsupported) else nullcontext():
                missing.note("reassignments", error)
            moves, knows_moves = {}, False
    rows = []
    for name in sorted(topics):
        for info in topics[name].partitions:
            move = moves.get(TopicPartition(name, info.number), Move((), (), ()))
            if (partitions is None or TopicPartition(name, info.number) in partitions) and _wanted(args, info, move):
                moving = (list(move.adding), list(move.removing)) if knows_moves else (None, None)
                leader = info.leader if info.leader >= 0 else None
                rows.append((name, info.number, leader, list(info.replicas), list(info.isr), *moving))
    show_rows(args.output, COLUMNS, rows)
    return 0


def _wanted(args: argparse.Namespace, partition: Partition, move: Move) -> bool:
    if args.under_replicated:
        return partition.is_under_replicated(move.adding)
    if args.unavailable:
        return partition.leader < 0
    return not args.reassigning or bool(move.adding or move.removing)


# reassign -------------------------------------------------------------------------------------------------------------


def reassigning(argv: list[str]) -> int:
    """Run `odradek partition reassign`, which starts or cancels reassignments, and may wait for them."""
    parser = Parser(
        f"{PROG} reassign",
        "Give partitions other replicas.  The first is the preferred leader.  Records are copied in the background.",
        "examples:\n"
        "  odradek partition reassign events:0=1,2,3 events:1=2,3,1 --wait\n"
        "  odradek partition reassign events:0=1,2,3 --throttle 10000000 --wait\n"
        "  odradek partition reassign --file plan.json      # as for kafka-reassign-partitions\n"
        "  odradek partition reassign --cancel events:0",
    )
    parser.add_argument("moves", nargs="*", metavar="TOPIC:N=ID,ID…")
    parser.add_argument(
        "--file", "--reassignment-json-file", metavar="FILE", help="the reassignment, in the format of Kafka's tool"
    )
    parser.add_argument(
        "--cancel", action="store_true", help=f"return the partitions ({FORM}) to their earlier replicas"
    )
    parser.add_argument(
        "--allow-data-loss",
        action="store_true",
        help="with --cancel: also if only new replicas are in sync; the topic must allow unclean elections",
    )
    parser.add_argument(
        "--wait", action="store_true", help="return when everything is copied; --timeout does not apply"
    )
    parser.add_argument(
        "--throttle",
        type=rate,
        metavar="BYTES",
        help="how many bytes per second each broker copies at most; needs --wait",
    )
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    if bool(args.moves) == bool(args.file) or (args.cancel and args.file):
        raise Usage("name the reassignment: TOPIC:N=ID,ID…, or --file FILE")
    if args.throttle is not None and (args.throttle < 1 or not args.wait or args.cancel):
        raise Usage("--throttle needs a number of at least 1, and --wait, which removes the throttle at the end")
    if args.allow_data_loss and not args.cancel:
        raise Usage("--allow-data-loss needs --cancel")
    args.streams = args.wait
    with client(args) as connected:
        remarks = StatusLine(results=sys.stderr if args.output == "json" else None)
        return _cancel(connected, args, remarks) if args.cancel else _start(connected, args, remarks)


def _cancel(connected: Client, args: argparse.Namespace, remarks: StatusLine) -> int:
    """Cancel reassignments, and remove the throttle that an interrupted command has left for them."""
    partitions = partitions_named(connected, args.moves)
    cancellation = cancel_reassignments(connected, partitions, allows_loss=args.allow_data_loss)
    outcomes = cancellation.outcomes
    code = _report(args.output, outcomes, "cancelled", "Successfully cancelled partition reassignment{} for")
    for step in cancellation.described():
        announce(connected, step)
    try:
        if Throttle(connected, None, remarks).release(set(partitions)):
            remarks.warn_harmless("The throttle was removed.")
        elif outcomes.succeeded and (nodes := throttled(connected)[1]):
            remarks.warn_harmless(
                f"Warning: the throttled rates of {steps.named('broker', nodes)} stay: others may need them."
            )
    except ClientError as error:
        if not is_denied(error):
            raise
        remarks.warn_harmless(f"Warning: any throttle stays: {error}")
    return code


def _start(connected: Client, args: argparse.Namespace, remarks: StatusLine) -> int:
    targets = reassignment_file(args.file) if args.file else dict(map(_move, args.moves))
    before = _current_assignment(connected, targets)
    shrinking = with_fewer_replicas(connected, before, targets)
    throttle = Throttle(connected, args.throttle, remarks)
    if args.throttle is not None:
        throttle.apply(targets)
        remarks.say(f"The inter-broker throttle limit was set to {args.throttle} B/s")
    outcomes = reassign(connected, targets)
    started = {partition: targets[partition] for partition in outcomes.succeeded}
    announce(connected, steps.removing_replicas([partition for partition in shrinking if partition in started]))
    if started:
        rows = [{**partition._asdict(), "replicas": replicas} for partition, replicas in before.items()]
        remarks.say(f"Current partition replica assignment\n\n{json.dumps({'version': 1, 'partitions': rows})}\n")
    code = _report(args.output, outcomes, "started", "Successfully started partition reassignment{} for")
    if args.wait and started:
        _wait(connected, started, args.throttle is not None, args.output)
    if args.throttle is not None:
        throttle.release(targets)
        remarks.say("The throttle was removed.")
    return code


def with_fewer_replicas(
    connected: Client, before: Mapping[TopicPartition, Sequence[int]], targets: Mapping[TopicPartition, Sequence[int]]
) -> list[TopicPartition]:
    """Return the partitions whose number of replicas a reassignment to `targets` lowers."""
    shrinking = [at for at, replicas in sorted(targets.items()) if len(replicas) < len(before.get(at, ()))]
    moves = reassignments(connected) if shrinking else {}  # A moving partition lists its old and its new replicas.
    return [at for at in shrinking if at not in moves or len(targets[at]) < len(moves[at].target)]


def _move(text: str) -> tuple[TopicPartition, tuple[int, ...]]:
    where, equals, replicas = text.partition("=")
    topic, colon, number = where.rpartition(":")
    nodes = replicas.split(",")
    if not (topic and colon and equals and all(digits.isascii() and digits.isdecimal() for digits in (number, *nodes))):
        raise Usage(f"{text[:80]!r} is not TOPIC:N=ID,ID…")
    return TopicPartition(topic, int(number)), tuple(map(int, nodes))


def reassignment_file(path: str) -> dict[TopicPartition, tuple[int, ...]]:
    """Read the target replicas of each partition from a JSON file in the format of `kafka-reassign-partitions`."""
    targets = dict(json_rows(path, "partitions", '{"topic": "events", "partition": 0, "replicas": [1, 2]}', _target))
    if not targets:
        raise Failed(f"{path} names no partition")
    return targets


def _target(row: Mapping[str, Any]) -> tuple[TopicPartition, tuple[int, ...]]:
    if not isinstance(row["replicas"], list):
        raise ValueError('"replicas" is not a list')
    return TopicPartition(str(row["topic"]), whole_number(row["partition"])), tuple(map(whole_number, row["replicas"]))


def _current_assignment(connected: Client, targets: Iterable[TopicPartition]) -> dict[TopicPartition, tuple[int, ...]]:
    topics = connected.topics(dict.fromkeys(target.topic for target in targets))
    return {
        target: partition.replicas
        for target in sorted(targets)
        for partition in topics[target.topic].partitions
        if partition.number == target.partition
    }


def _wait(connected: Client, targets: Mapping[TopicPartition, Sequence[int]], is_throttled: bool, output: str) -> None:
    """Wait until all reassignments are complete, and the brokers report the new replicas."""
    try:
        _watch(connected, targets, output)
        await_replicas(connected, targets)
    except KeyboardInterrupt, SystemExit, ClientError:
        if is_throttled:
            print("odradek: the throttle stays; run the same command again to wait and to remove it", file=sys.stderr)
        raise


def _watch(connected: Client, targets: Mapping[TopicPartition, Sequence[int]], output: str) -> None:
    waiting = sorted(targets)
    reported_at = monotonic()
    watch = CopyWatch(connected)
    while waiting:
        moves = reassignments(connected)
        ended = {partition: targets[partition] for partition in waiting if partition not in moves}
        if ended:
            verify(connected, ended)
        for partition in ended:
            waiting.remove(partition)
            show_result(
                output,
                f"Reassignment of partition {partition} is completed.",
                **partition._asdict(),
                result="completed",
            )
        if waiting and monotonic() - reported_at > 10:
            reported_at = monotonic()
            watch.look({partition: moves[partition] for partition in waiting})
            obstacle = f" But {watch.obstacle}." if watch.obstacle else ""
            print(f"{len(waiting)} partitions are still being copied.{obstacle}", file=sys.stderr)
        if waiting:
            sleep(POLL_S)


# elect ----------------------------------------------------------------------------------------------------------------


def electing(argv: list[str]) -> int:
    """Run `odradek partition elect`, which starts preferred or unclean leader elections."""
    parser = Parser(
        f"{PROG} elect",
        "Make the first replica of each partition its leader again, if that replica is in sync.",
        "examples:\n"
        "  odradek partition elect --all\n"
        "  odradek partition elect events:0 --unclean    # any live replica; records that it lacks are lost",
    )
    parser.add_argument("places", nargs="*", metavar=FORM)
    parser.add_argument("--all", action="store_true", help="all partitions")
    parser.add_argument(
        "--unclean", action="store_true", help="if there is no leader, elect a replica that may lack records"
    )
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    if bool(args.places) == args.all:
        raise Usage(f"name the partitions: {FORM}, or --all")
    with client(args) as connected:
        partitions = None if args.all else partitions_named(connected, args.places)
        outcomes = elect(connected, partitions, UNCLEAN if args.unclean else PREFERRED)
        if args.unclean and outcomes.succeeded:
            announce(connected, steps.electing_uncleanly(outcomes.succeeded))
    return report_election(outcomes, "UNCLEAN" if args.unclean else "PREFERRED", args.output)


def report_election(outcomes: Outcomes, kind: str, output: str = "text") -> int:
    """Print the result in Kafka's words; returns the exit code."""
    idle = [partition for partition, error in outcomes.items() if error and error.code == ErrorCode.ELECTION_NOT_NEEDED]
    rest: Outcomes = Results({partition: error for partition, error in outcomes.items() if partition not in idle})
    if output == "json":
        show_rows(output, RESULT_COLUMNS, [(*partition, "unchanged") for partition in idle])
    elif idle or not rest:
        print(f"Valid replica already elected for partitions {', '.join(map(str, idle)) or 'of all topics'}")
    return _report(output, rest, "elected", f"Successfully completed leader election ({kind}) for partition{{}}")


# Shared parts ---------------------------------------------------------------------------------------------------------


def _report(output: str, outcomes: Outcomes, result: str, sentence: str) -> int:
    succeeded = list(outcomes.succeeded)
    if output == "json":
        show_rows(output, RESULT_COLUMNS, [(*partition, result) for partition in succeeded])
    elif succeeded:
        print(f"{sentence.format('' if len(succeeded) == 1 else 's')} {', '.join(map(str, succeeded))}")
    return show_errors(outcomes.errors.values())
