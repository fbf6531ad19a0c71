"""This shim implements `kafka-storage.sh`, which formats a node's data directory and shows what it is formatted for.

The formatting itself is in `cli.operate.format`.
"""

import argparse

from odradek.core.controller.state.identity import id_text
from odradek.io.base.errors import Usage
from odradek.io.base.paths import exists, is_dir
from odradek.io.broker.storage.datadir import Unusable, read_identity
from odradek.io.cli import commands
from odradek.io.cli.operate import format as formatting
from odradek.io.cli.operate import kafka_releases
from odradek.io.cli.operate.kafka_releases import METADATA, NEEDS, VERSIONS
from odradek.io.cli.shared.configured import NodeFile
from odradek.io.shims.options import Options

VERBS = ("info", "format", "version-mapping", "feature-dependencies", "random-uuid")


def main(argv: list[str]) -> int:
    """Run `kafka-storage.sh`. As in Kafka, a verb or an option may be abbreviated, and `@FILE` stands for the arguments
    in the file's lines."""
    argv = [word for argument in argv for word in (_lines(argument[1:]) if argument.startswith("@") else [argument])]
    verbs = [verb for verb in VERBS if argv and verb.startswith(argv[0])]
    if len(verbs) != 1:
        Options("kafka-storage", f"Verbs: {', '.join(VERBS)}.", None).parse_known_args(argv)
        raise Usage(f"kafka-storage.sh: use one of the verbs {', '.join(VERBS)}")
    options = Options("kafka-storage", f"The verb {verbs[0]}.", None)
    options.ignores_strays = False
    match verbs[0]:
        case "info":
            options.add_argument("-c", "--config", metavar="FILE", required=True)
            return _info(options.parse_args(argv[1:]).config)
        case "format":
            formatting.add_options(options)
            return formatting.format_as(options.parse_args(formatting.with_id_attached(argv[1:])))
        case "version-mapping":
            options.add_argument("-r", "--release-version", default=VERSIONS[max(VERSIONS)])
            return _mapping(options.parse_args(argv[1:]).release_version)
        case "feature-dependencies":
            options.add_argument("-f", "--feature", action="append", required=True, metavar="NAME=LEVEL")
            return _dependencies(options.parse_args(argv[1:]))
    return min(1, commands.main(["random-uuid", *argv[1:]]))


def _lines(path: str) -> list[str]:
    with open(path, encoding="utf-8-sig", errors="surrogateescape") as file:
        return [line for line in file.read(1 << 20).splitlines() if line]


def _info(file: str) -> int:
    """Print the identity of the data directory, for the verb `info`. Returns 1 if it is missing or not formatted; start
    scripts then format it."""
    node_id, path, _ = NodeFile(file).storage()
    if not is_dir(path):
        return _problem(f"{path} {'is not a directory' if exists(path) else 'does not exist'}")
    print(f"Found log directory:\n  {path}\n")
    try:
        identity = read_identity(path, node_id)
    except Unusable as error:
        return _problem(str(error))
    if identity is None:
        return _problem(f"{path} is not formatted.")
    ids = f"cluster.id={identity.cluster_id}, directory.id={id_text(identity.directory_id)}, node.id={node_id}"
    print(f"Found metadata: {{{ids}, version=1}}\n")
    return 0


def _problem(text: str) -> int:
    print(f"Found problem:\n  {text}\n")
    return 1


def _mapping(release: str) -> int:
    level = kafka_releases.metadata_level(release)
    print(f"{METADATA}={level} ({release})")
    for name, default in kafka_releases.default_levels(level).items():
        print(f"{name}={default}")
    return 0


def _dependencies(args: argparse.Namespace) -> int:
    for name, level in map(kafka_releases.feature_level, args.feature):
        if needed := NEEDS.get((name, level)):
            print(f"{name}={level} requires:\n    {METADATA}={needed} ({VERSIONS[needed]})")
        else:
            print(f"{name}={level}{f' ({VERSIONS[level]})' if name == METADATA else ''} has no dependencies.")
    return 0
