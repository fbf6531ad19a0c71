"""This module implements `odradek cluster upgrade`, which raises the feature levels once every node runs the new
release.

Its messages are those of `kafka-features upgrade`.
"""

from collections.abc import Mapping, Sequence
from itertools import chain

from odradek.core.wire.versions import QUORUM_FEATURE
from odradek.io.base.errors import Failed, Usage
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_result
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, pair, warn_harmless
from odradek.io.client import Client
from odradek.io.client.admin.cluster import Feature, describe_as_allowed, raise_features
from odradek.io.client.admin.releases import features_by_node
from odradek.io.client.errors import ClientError
from odradek.io.tools.destructive import steps


def upgrade(argv: list[str]) -> int:
    """Run `odradek cluster upgrade`, which raises the feature levels that the command line names. By default it raises
    each feature to the highest level that any node supports, which fails while another node is older."""
    parser = Parser(
        "odradek cluster upgrade",
        "Enable the new features after all nodes were upgraded.  Levels are never lowered: after this, older nodes "
        "cannot join the cluster.",
        "examples:\n  odradek cluster upgrade                      # all levels that the nodes support\n"
        "  odradek cluster upgrade kraft.version=1      # convert fixed voters into a dynamic quorum\n"
        "  odradek cluster upgrade metadata.version=25 --dry-run",
    )
    parser.add_argument("features", metavar="FEATURE=LEVEL", type=pair, nargs="*")
    parser.add_argument("--dry-run", action="store_true", help="only check whether all nodes support it")
    output_option(parser)
    add_cluster_options(parser, controllers=True)
    args = parser.parse_args(argv)
    wrong = [f"{name}={level}" for name, level in args.features if not (level.isascii() and level.isdigit())]
    if wrong:
        raise Usage(f"{wrong[0]} has no valid level: use a number that odradek cluster describe shows")
    with client(args) as connected:
        cluster = describe_as_allowed(connected)
        nodes = features_by_node(connected, cluster)
        reached = {node: features for node, features in nodes.items() if features is not None}
        levels = {name: int(level) for name, level in args.features}
        higher = _higher_levels([*cluster.features, *chain.from_iterable(reached.values())])
        quorum_level = higher.pop(QUORUM_FEATURE, None)  # The voters are converted only on request.
        levels = levels or higher
        if levels:
            _raise(connected, levels, reached, args.dry_run)
            announce(connected, steps.raising_levels(levels), preview=args.dry_run)
        else:
            warn_harmless(
                f"node {node} cannot be reached, and may support higher levels" for node in nodes if node not in reached
            )
    for name, level in levels.items():
        text = f"{name} {'can be' if args.dry_run else 'was'} upgraded to {level}."
        show_result(args.output, text, feature=name, level=level, result="valid" if args.dry_run else "upgraded")
    if not levels and args.output == "text":
        exception = f", except {QUORUM_FEATURE}, which is raised only if you name it: {QUORUM_FEATURE}={quorum_level}"
        print(f"Every feature has its highest level{exception if quorum_level else ''}.")
    return 0


def _higher_levels(reported: Sequence[Feature]) -> dict[str, int]:
    """Return the highest level that any node supports, for each feature that the cluster has at a lower level."""
    levels = {}
    for name in sorted({feature.name for feature in reported}):
        if _highest(reported, name) > max(feature.level for feature in reported if feature.name == name):
            levels[name] = _highest(reported, name)
    return levels


def _highest(features: Sequence[Feature], name: str) -> int:
    return max((feature.highest for feature in features if feature.name == name), default=0)


def _raise(connected: Client, levels: Mapping[str, int], nodes: Mapping[int, Sequence[Feature]], dry_run: bool) -> None:
    """The controller decides, because it also knows the nodes that are down.  Its refusal names at most one node."""
    try:
        raise_features(connected, levels, dry_run=dry_run)
    except ClientError as error:
        older = [
            f"node {node}"
            for node, features in nodes.items()
            if any(_highest(features, name) < level for name, level in levels.items())
        ]
        if not 0 < len(older) < len(nodes):
            raise
        raise Failed(f"first install the new release on {', '.join(older)}: {error}") from None
