"""This module implements `odradek format`, which formats the data directory of a node before its first start.

It behaves like Kafka's `kafka-storage.sh format`. If the voters may change (KIP-853), the first voters are in a
snapshot that ends where the log begins; it is the same on every node. If they never change, the settings name them, and
the directory has only its ids. With `--no-initial-controllers`, its identity forbids the node to found a quorum.

Invariant: a formatted directory is never changed.
"""

import argparse
import os
import re
import sys
from random import Random

from odradek.core.config.address import parse_address, why_invalid_host
from odradek.core.config.node import CONTROLLER_ROLE
from odradek.core.config.values import BrokerConfig
from odradek.core.controller.brokers import features
from odradek.core.controller.state.identity import Identity, id_bytes, new_identity
from odradek.core.metadata.first_snapshot import first_snapshot
from odradek.core.raft.voters import Endpoint, ReplicaKey, Voter, VoterSet, voter_set
from odradek.core.security.sasl.records import UserScramCredentialRecord
from odradek.core.types import NodeId
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.paths import exists
from odradek.io.broker.startup.addresses import controller_endpoints
from odradek.io.broker.startup.environment import CLUSTER_ID
from odradek.io.broker.startup.first_users import first_users
from odradek.io.broker.storage.datadir import MARKER, DataDir, Unusable
from odradek.io.cli.operate import kafka_releases
from odradek.io.cli.shared.configured import NodeFile
from odradek.io.cli.shared.terminal import Parser, run


def main(argv: list[str]) -> int:
    """Run `odradek format`; returns the exit code."""
    return run(format_directory, argv)


def format_directory(argv: list[str]) -> int:
    """Parse the options of `odradek format`, and format the data directory."""
    return format_as(_options(with_id_attached(argv)))


def format_as(args: argparse.Namespace) -> int:
    """Format a data directory according to the parsed options that `add_options` defines. Returns the exit code."""
    file = NodeFile(args.config)
    config = file.topology()
    directory = file.located(config.log_dirs[0])
    drawn = new_identity(Random(os.urandom(32)))
    identity = drawn._replace(cluster_id=args.cluster_id or drawn.cluster_id, users=_users(args))
    if args.no_initial_controllers:
        identity = identity.without_initial_controllers()
    voters = _voters(args, config, identity, directory)
    _check_levels(args, config, voters)
    own = None if voters is None else voters.of(NodeId(config.node_id))
    if own is not None:
        identity = identity._replace(directory_id=own.key.directory)
    try:
        claim = DataDir(directory, config.node_id, allows_other_files=True)
        try:
            _format(claim, identity, voters, args)
            _warn_if_it_would_wait(claim, identity, config)
        finally:
            claim.release()
    except Unusable as error:
        raise Failed(str(error)) from None
    return 0


def _options(argv: list[str]) -> argparse.Namespace:
    parser = Parser(
        "odradek format",
        "Format the data directory of a node in a cluster, before its first start.  A single node does not need this.",
        "examples:\n"
        "  ID=$(odradek random-uuid)\n"
        "  odradek format --config node1.properties --cluster-id $ID       "
        "# for every node, if controller.quorum.voters is set\n"
        "  odradek format --config node1.properties --cluster-id $ID --standalone              "
        "# the first node of a quorum that grows\n"
        "  odradek format --config node4.properties --cluster-id $ID --no-initial-controllers  "
        "# a node that joins it",
    )
    add_options(parser)
    return parser.parse_args(argv)


def with_id_attached(argv: list[str]) -> list[str]:
    """Rewrite `--cluster-id ID` as `--cluster-id=ID` if the id begins with a dash: as an argument of its own it would
    look like an option."""
    words: list[str] = []
    for word in argv:
        if words[-1:] in (["-t"], ["--cluster-id"]) and re.fullmatch(r"-[\w-]{21}", word):
            words[-1] = f"--cluster-id={word}"
        else:
            words.append(word)
    return words


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `kafka-storage.sh format` to the parser."""
    parser.add_argument("-c", "--config", metavar="FILE", required=True, help="the node's server.properties")
    parser.add_argument(
        "-t", "--cluster-id", metavar="ID", type=_cluster_id, help="the same for every node (a new one, which is shown)"
    )
    parser.add_argument("-g", "--ignore-formatted", action="store_true", help="leave a formatted directory as it is")
    parser.add_argument(
        "-S",
        "--add-scram",
        metavar="USER",
        action="append",
        help="a first user, the same for every controller: 'SCRAM-SHA-512=[name=admin,password=…]' [ODRADEK_ADD_SCRAM]",
    )
    same = "is checked, and has no effect: a new cluster has the levels of this release"
    parser.add_argument("-r", "--release-version", metavar="VERSION", help=f"a release of Kafka; {same}")
    parser.add_argument(
        "-f", "--feature", metavar="NAME=LEVEL", action="append", default=[], help=f"a feature of Kafka; {same}"
    )
    first = parser.add_mutually_exclusive_group()
    first.add_argument("-s", "--standalone", action="store_true", help="this controller is the first and only voter")
    first.add_argument(
        "-I",
        "--initial-controllers",
        metavar="ID@HOST:PORT:DIRECTORY,…",
        help="the first voters; the same text for every node",
    )
    first.add_argument(
        "-N",
        "--no-initial-controllers",
        action="store_true",
        help="the quorum already exists: this node never starts a new one",
    )


def _check_levels(args: argparse.Namespace, config: BrokerConfig, voters: VoterSet | None) -> None:
    """Reject the requested feature levels that Kafka would reject, and print a warning for each requested level that
    the cluster will not have."""
    wanted = dict(map(kafka_releases.feature_level, args.feature))
    if args.release_version is not None:
        if kafka_releases.METADATA in wanted:
            raise Usage("use --release-version or --feature metadata.version=LEVEL, not both")
        wanted[kafka_releases.METADATA] = kafka_releases.metadata_level(args.release_version)
    kraft = wanted.pop("kraft.version", None)
    if kraft == 0 and voters is not None:
        raise Usage("kraft.version=0 has voters that never change: remove it, or use controller.quorum.voters")
    if kraft and config.controller_quorum_voters:
        raise Usage("kraft.version=1 has voters that may change: remove it, or controller.quorum.voters")
    for name, level in wanted.items():
        if level != (own := features.FEATURES.get(name, (0, 0))[1]):
            print(f"odradek: warning: {name}={level} is ignored: a new cluster has level {own}", file=sys.stderr)


def _users(args: argparse.Namespace) -> tuple[UserScramCredentialRecord, ...]:
    try:
        return first_users(args.add_scram or [os.environ.get("ODRADEK_ADD_SCRAM", "")])
    except ValueError as error:
        raise Usage(f"--add-scram: {error}") from None


def _cluster_id(text: str) -> str:
    """Validate a cluster id, as an argparse type."""
    if not CLUSTER_ID.fullmatch(text):
        raise argparse.ArgumentTypeError(f"{text[:80]!r} is not a cluster id: use one that odradek random-uuid prints")
    return text


def _format(claim: DataDir, identity: Identity, voters: VoterSet | None, args: argparse.Namespace) -> None:
    old = claim.identity
    if old is not None:
        if not args.ignore_formatted:
            raise Failed(f"{claim.path} is already formatted: use --ignore-formatted to leave it as it is")
        if args.cluster_id not in (None, old.cluster_id):
            raise Failed(f"{claim.path} belongs to the cluster {old.cluster_id}, not to {args.cluster_id}")
        print(f"{claim.path} is already formatted.")
        return
    claim.format(identity, None if voters is None else first_snapshot(voters))
    version = features.FEATURES["metadata.version"][1]
    kind = "metadata" if voters is None else "dynamic metadata"
    print(
        f"Formatting {kind} directory {claim.path} with metadata.version {version}, cluster id {identity.cluster_id}."
    )


def _warn_if_it_would_wait(claim: DataDir, identity: Identity, config: BrokerConfig) -> None:
    """Warn if the directory has just got this identity, with which the node neither founds a quorum nor finds one."""
    is_new = claim.identity == identity
    if is_new and not identity.may_found_quorum and config.alone and not config.controller_quorum_voters:
        print(
            "odradek: warning: with --no-initial-controllers this node founds no quorum, and its settings name no "
            "other controller: add the running ones to controller.quorum.bootstrap.servers before you start it",
            file=sys.stderr,
        )


# The first voters -----------------------------------------------------------------------------------------------------


def _voters(args: argparse.Namespace, config: BrokerConfig, identity: Identity, directory: str) -> VoterSet | None:
    """Return the initial voter set to write into the data directory, or None if none is to be written."""
    controls = CONTROLLER_ROLE in config.process_roles
    if config.controller_quorum_voters and (args.standalone or args.initial_controllers):
        raise Usage("controller.quorum.voters names the voters already: remove it, or --standalone, …")
    if args.initial_controllers:
        name = config.controller_listener_names[0] if config.controller_listener_names else "CONTROLLER"
        return _initial_voters(args.initial_controllers, name)
    if args.standalone:
        if not controls or not config.controller_listeners:
            raise Usage("--standalone needs a controller whose listener is in controller.listener.names")
        key = ReplicaKey(NodeId(config.node_id), identity.directory_id)
        return voter_set(Voter(key, controller_endpoints(config)))
    # Also if the bootstrap servers name only this node: on a replaced disk, it would found a second cluster.
    has_dynamic_quorum = controls and config.controller_quorum_bootstrap_servers and not config.controller_quorum_voters
    is_left_alone = args.ignore_formatted and exists(os.path.join(directory, MARKER))
    if has_dynamic_quorum and not args.no_initial_controllers and not is_left_alone:
        raise Usage(
            "controller.quorum.voters is not set, so name the first voters: --standalone, --initial-controllers, or "
            "--no-initial-controllers. Only the last one joins an existing cluster"
        )
    return None


def _initial_voters(text: str, listener: str) -> VoterSet:
    voters: dict[int, Voter] = {}
    for entry in text.split(","):
        number, _, rest = entry.strip().partition("@")
        address, _, directory = rest.rpartition(":")
        parsed = parse_address(address)
        directory_id = id_bytes(directory)
        if not (_is_number(number, 2**31 - 1) and parsed and parsed.host and directory_id is not None):
            raise Usage(f"--initial-controllers: {entry[:80]!r} is not ID@HOST:PORT:DIRECTORY")
        if why := why_invalid_host(parsed.host):
            raise Usage(f"--initial-controllers: {why}")
        if int(number) in voters:
            raise Usage(f"--initial-controllers: node {number} is named twice")
        endpoint = Endpoint(listener, *parsed)
        voters[int(number)] = Voter(ReplicaKey(NodeId(int(number)), directory_id), (endpoint,))
    return voter_set(*voters.values())


def _is_number(text: str, maximum: int) -> bool:
    return text.isascii() and text.isdigit() and int(text[:11]) <= maximum
