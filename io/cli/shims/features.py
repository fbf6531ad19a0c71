"""This shim implements `kafka-features.sh` (KIP-584, KIP-1022)."""

import argparse

from odradek.io.base.errors import Failed, Usage
from odradek.io.cli.kafka_releases import METADATA, VERSIONS, default_levels, metadata_level
from odradek.io.cli.shims.options import INT, Options, connect, required
from odradek.io.cli.terminal import counted
from odradek.io.client import Client
from odradek.io.client.admin.cluster import SAFE_DOWNGRADE, UNSAFE_DOWNGRADE, UPGRADE, features_at, update_features
from odradek.io.client.errors import ServerError

LEVEL = counted(0, 2**15 - 1)


def main(argv: list[str]) -> int:
    options = Options("kafka-features", "Show and change the levels of features.")
    options.verbs(("describe", "upgrade", "downgrade", "disable", "version-mapping", "feature-dependencies"))
    options.values("node-id", INT)
    options.values("metadata release-version")
    options.lists("feature")
    options.flags("unsafe dry-run")
    chosen = options.parse_args(argv)
    if chosen.verb in ("version-mapping", "feature-dependencies"):
        return _look_up(chosen)
    levels = {} if chosen.verb == "describe" else _levels(chosen)
    with connect(chosen) as client:
        if levels:
            _update(client, chosen, levels)
        else:
            _describe(client, chosen.node_id)
    return 0


def _look_up(chosen: argparse.Namespace) -> int:
    """`kafka-storage.sh` has the same two verbs."""
    from odradek.io.cli.shims import storage  # noqa: PLC0415 - it imports the broker

    if chosen.verb == "version-mapping":
        return storage.main([chosen.verb, f"--release-version={chosen.release_version or VERSIONS[max(VERSIONS)]}"])
    return storage.main([chosen.verb, *(f"--feature={text}" for text in required(chosen, "feature"))])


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


def _levels(chosen: argparse.Namespace) -> dict[str, int]:
    if chosen.release_version is not None:
        if chosen.metadata or chosen.feature or chosen.verb == "disable":
            raise Usage("Can not specify `release-version` with other feature flags.")
        level = metadata_level(chosen.release_version)
        others = {
            name: default for name, default in default_levels(level).items() if default or chosen.verb == "downgrade"
        }
        return {METADATA: level, **others}
    pairs = [(text, 0) if chosen.verb == "disable" else _pair(text) for text in chosen.feature]
    if chosen.metadata is not None:
        pairs.append((METADATA, metadata_level(chosen.metadata)))
    if not pairs:
        raise Usage(f"You must specify at least one feature to {chosen.verb}")
    if len(dict(pairs)) < len(pairs):
        raise Usage("A feature was specified more than once.")
    return dict(pairs)


def _pair(text: str) -> tuple[str, int]:
    """The cluster checks the name: it may have features that Kafka lacks."""
    name, _, level = text.partition("=")
    try:
        return name.strip(), LEVEL(level)
    except argparse.ArgumentTypeError as error:
        raise Usage(f"Can't parse feature=level string {text[:80]!r}: {error}") from None


def _update(client: Client, chosen: argparse.Namespace, levels: dict[str, int]) -> None:
    """All levels change, or none."""
    verb = chosen.verb
    how = UPGRADE if verb == "upgrade" else UNSAFE_DOWNGRADE if chosen.unsafe else SAFE_DOWNGRADE
    targets = {name: "" if verb == "disable" else f" to {levels[name]}" for name in sorted(levels)}
    try:
        update_features(client, levels, how, dry_run=chosen.dry_run)
    except ServerError as error:
        for name, target in targets.items():
            print(f"{'Can' if chosen.dry_run else 'Could'} not {verb} {name}{target}. {error}")
        raise Failed(f"{len(levels)} out of {len(levels)} operation(s) failed.") from None
    for name, target in targets.items():
        print(f"{name} {'can be' if chosen.dry_run else 'was'} {verb}d{target}.")
