"""The options with which `backup` and `mirror` choose topics and groups by their names."""

import argparse
from functools import partial

from odradek.core.features.mirroring.client.state import NameFilter
from odradek.io.cli.shared.terminal import Parser


def choice_options(parser: Parser, *nouns: str) -> None:
    add = partial(parser.add_argument, action="append", default=[], metavar="PATTERN")
    for noun in nouns:
        add(f"--{noun}", help=f"only these {noun}s; * stands for any text; may be repeated (all)")
        add(f"--exclude-{noun}", help=f"not these {noun}s; may be repeated")
    if "group" in nouns:
        parser.add_argument("--no-groups", action="store_true", help="leave out the offsets of all groups")


def groups_of(args: argparse.Namespace) -> NameFilter:
    return NameFilter((), ["*"]) if args.no_groups else NameFilter(args.group, args.exclude_group)
