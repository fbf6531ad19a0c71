"""This module implements `odradek cluster upgrade`, which raises the feature levels once every node runs the new
release.

Its messages are those of `kafka-features upgrade`.
"""

from odradek.core.raft.reconfig import FEATURE as QUORUM_FEATURE
from odradek.io.base.errors import Usage
from odradek.io.cli.listings import output_option, show_result
from odradek.io.cli.terminal import Parser, add_cluster_options, client, pair
from odradek.io.client.admin.cluster import describe_cluster, raise_features


def upgrade(argv: list[str]) -> int:
    """Run `odradek cluster upgrade`, which raises the feature levels that the command line names. By default it raises
    each feature to the highest level that the queried node supports."""
    parser = Parser(
        "odradek cluster upgrade",
        "Enable the new features after all nodes were upgraded.  Levels are never lowered: after this, older nodes "
        "cannot join the cluster.",
        "examples:\n  odradek cluster upgrade                      # all levels that the node supports\n"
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
        levels = {name: int(level) for name, level in args.features}
        if not levels:
            known = describe_cluster(connected).features
            levels = {
                feature.name: feature.highest
                for feature in known
                if feature.level < feature.highest and feature.name != QUORUM_FEATURE
            }
        if levels:
            raise_features(connected, levels, dry_run=args.dry_run)
    for name, level in levels.items():
        text = f"{name} {'can be' if args.dry_run else 'was'} upgraded to {level}."
        show_result(args.output, text, feature=name, level=level, result="valid" if args.dry_run else "upgraded")
    if not levels and args.output == "text":
        print("Every feature has its highest level.")
    return 0
