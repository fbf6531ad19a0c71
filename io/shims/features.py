"""This shim implements `kafka-features.sh` (KIP-584, KIP-1022)."""

import argparse

from odradek.io.base.errors import Failed, Usage
from odradek.io.cli.operate.kafka_releases import METADATA, VERSIONS, default_levels, metadata_level
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.terminal import int_range
from odradek.io.client import Client
from odradek.io.client.admin.cluster import SAFE_DOWNGRADE, UNSAFE_DOWNGRADE, UPGRADE, features_at, update_features
from odradek.io.client.errors import ServerError
from odradek.io.shims.options import INT, Options, connect, required
from odradek.io.tools.destructive import steps

LEVEL = int_range(0, 2**15 - 1)


def main(argv: list[str]) -> int:
    options = Options("kafka-features", "Show and change the levels of features.")
    options.verbs(("describe", "upgrade", "downgrade", "disable", "version-mapping", "feature-dependencies"))
    options.values("node-id", INT)
    options.values("metadata release-version")
    options.lists("feature")
    options.flags("unsafe dry-run")
    args = options.parse_args(argv)
    if args.verb in ("version-mapping", "feature-dependencies"):
        return _look_up(args)
    levels = {} if args.verb == "describe" else _levels(args)
    with connect(args) as client:
        if levels:
            _update(client, args, levels)
        else:
            _describe(client, args.node_id)
    return 0


def _look_up(args: argparse.Namespace) -> int:
    """Run `version-mapping` or `feature-dependencies` through the shim for `kafka-storage.sh`, which has the same two
    verbs."""
    from odradek.io.shims import storage  # noqa: PLC0415 - it imports the broker

    if args.verb == "version-mapping":
        return storage.main([args.verb, f"--release-version={args.release_version or VERSIONS[max(VERSIONS)]}"])
    return storage.main([args.verb, *(f"--feature={text}" for text in required(args, "feature"))])


def _describe(client: Client, node: int | None) -> None:
    if node is not None and node not in client.nodes():
        raise Failed(f"no node with the id {node} is running")
    features, epoch = client.retry(lambda: features_at(client.any() if node is None else client.node(node)))
    for name, *levels in features:
        lowest, highest, level = (
            VERSIONS.get(number, f"UNKNOWN {number}") if name == METADATA else number for number in levels
        )
        print(
            f"Feature: {name}\tSupportedMinVersion: {lowest}\tSupportedMaxVersion: {highest}\t"
            f"FinalizedVersionLevel: {level}\tEpoch: {'-' if epoch < 0 else epoch}"
        )


def _levels(args: argparse.Namespace) -> dict[str, int]:
    if args.release_version is not None:
        if args.metadata or args.feature or args.verb == "disable":
            raise Usage("Can not specify `release-version` with other feature flags.")
        level = metadata_level(args.release_version)
        others = {
            name: default for name, default in default_levels(level).items() if default or args.verb == "downgrade"
        }
        return {METADATA: level, **others}
    pairs = [(text, 0) if args.verb == "disable" else _pair(text) for text in args.feature]
    if args.metadata is not None:
        pairs.append((METADATA, metadata_level(args.metadata)))
    if not pairs:
        raise Usage(f"You must specify at least one feature to {args.verb}")
    if len(dict(pairs)) < len(pairs):
        raise Usage("A feature was specified more than once.")
    return dict(pairs)


def _pair(text: str) -> tuple[str, int]:
    """Parse `NAME=LEVEL`. The name is left for the cluster to check, which may have features that Kafka lacks."""
    name, _, level = text.partition("=")
    try:
        return name.strip(), LEVEL(level)
    except argparse.ArgumentTypeError as error:
        raise Usage(f"Can't parse feature=level string {text[:80]!r}: {error}") from None


def _update(client: Client, args: argparse.Namespace, levels: dict[str, int]) -> None:
    """Change the feature levels, all or none, and print the result for each."""
    verb = args.verb
    how = UPGRADE if verb == "upgrade" else UNSAFE_DOWNGRADE if args.unsafe else SAFE_DOWNGRADE
    targets = {name: "" if verb == "disable" else f" to {levels[name]}" for name in sorted(levels)}
    try:
        update_features(client, levels, how, dry_run=args.dry_run)
    except ServerError as error:
        for name, target in targets.items():
            print(f"{'Can' if args.dry_run else 'Could'} not {verb} {name}{target}. {error}")
        raise Failed(f"{len(levels)} out of {len(levels)} operation(s) failed.") from None
    if how == UPGRADE:
        announce(client, steps.raising_levels(levels), preview=args.dry_run)
    for name, target in targets.items():
        print(f"{name} {'can be' if args.dry_run else 'was'} {verb}d{target}.")
