"""The command `odradek shims DIR` writes a small shell script for each of Kafka's tools.

Invariant: a file that this command did not write, or that was edited since, is replaced only with --force.
"""

import os
import re
import shlex
import sys
from pathlib import Path

from odradek.io.base.errors import Failed
from odradek.io.base.paths import exists
from odradek.io.cli.shared.terminal import Parser, run, warn_harmless
from odradek.io.shims.tools import TOOLS

HEAD = b"#!/bin/sh\n# Written by odradek.\n"


def main(argv: list[str]) -> int:
    """Run `odradek shims`; returns the exit code."""
    return run(shims, argv)


def shims(argv: list[str]) -> int:
    """Parse the options of `odradek shims DIR`, and write the scripts."""
    parser = Parser(
        "odradek shims",
        "Write kafka-topics.sh and Kafka's other tools, with and without .sh.  They need no Java.",
        "examples:\n  odradek shims ~/.local/bin\n  kafka-topics.sh --bootstrap-server localhost:9092 --list",
    )
    parser.add_argument("home", type=Path, metavar="DIR")
    parser.add_argument("--force", action="store_true", help="replace other programs with these names")
    args = parser.parse_args(argv)
    paths = {args.home / f"{tool}{ending}": tool for tool in TOOLS for ending in (".sh", "")}
    for path in paths:
        if not args.force and exists(path) and not path.read_bytes().startswith(HEAD):
            raise Failed(f"{path} is another program: name another directory, or replace it with --force")
    for path, tool in paths.items():
        if args.force or not exists(path, follow_symlinks=False) or _is_unedited(path):
            write_script(path, "odradek.io.shims.tools", tool)
        else:
            warn_harmless([f"{path} is not as this command writes it, so it stays: --force replaces it"])
    print(f"Wrote {len(TOOLS)} tools to {args.home}.")
    return 0


def _is_unedited(path: Path) -> bool:
    script = re.escape(HEAD) + rb"""exec (\S+|'.*') (-P )?-m odradek[\w.]+ [\w-]+ "\$@"\n"""
    return exists(path) and re.fullmatch(script, path.read_bytes()) is not None


def write_script(path: Path, module: str, *arguments: str) -> None:
    """Write an executable shell script that runs `module` with this Python interpreter, passing `arguments` before its
    own."""
    command = shlex.join((sys.executable, "-P", "-m", module, *arguments))
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)  # It may be a link into an installation of Kafka.
    path.write_bytes(HEAD + os.fsencode(f'exec {command} "$@"\n'))
    path.chmod(0o755)
