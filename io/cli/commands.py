"""This module finds and runs a subcommand of `odradek`. Each subcommand parses its own options.

Invariant: only the module of the chosen subcommand is imported.
"""

import gc
import signal
import sys
from contextlib import nullcontext, suppress
from importlib import import_module

from odradek.io.base import quick_crc32c
from odradek.io.base.parent import remember_parent
from odradek.io.base.private_files import private_umask
from odradek.io.base.program import hide_python_warnings
from odradek.io.base.signals import block
from odradek.io.base.system_support import UNIX, not_ported, write_as_on_unix
from odradek.io.base.words import command_first, suggestion
from odradek.io.cli.shared.command_table import COMMANDS, COMMANDS_BY_TASK

SIMULATOR = "To test your own service against simulated faults, use the separate command sim: see sim --help."

NEED_UNIX = (["compile"], ["cluster", "serve"])
"""The commands that are not ported to Windows."""

WRITE_DATA_FILES = ("backup", "export", "log", "restore", "sql")
"""The commands that write records into files. A node gives its files their modes itself."""

STARTING_GC_THRESHOLDS = (2_000, 1_000_000)
"""The thresholds of the garbage collector until a node is ready: it checks each new object once, and no old ones.

Most objects of the start stay.  But the decorators of `attrs` and of the wire messages replace the declared class, and
only the collector frees a class.  It must do so while later imports can still reuse that memory."""


def main(argv: list[str] | None = None) -> int:
    """Run one subcommand, and return its exit code, which is 2 for an invalid command line.

    If `argv` is None, the arguments come from `sys.argv`, and the command assumes that it has the process to itself.
    """
    own_process = argv is None
    if own_process:
        remember_parent()
    argv = sys.argv[1:] if argv is None else argv
    argv = command_first(argv) or argv
    if not __debug__:
        print("odradek: python -O removes checks it relies on: run without -O and PYTHONOPTIMIZE", file=sys.stderr)
        return 1
    if own_process:
        hide_python_warnings()
        quick_crc32c.preload()
    if argv[:1] == ["help"] and argv[1:2] and argv[1] not in ("-h", "--help", "help"):
        argv = _help_command(argv[1:])
    name = argv[0] if argv else "--help"
    if name in ("-h", "--help", "help"):
        print(usage())
        return 0
    if name in ("-V", "--version"):
        from odradek.core.types import VERSION  # noqa: PLC0415 - `serve` may load a compiled core

        print(f"odradek {VERSION}")
        return 0
    if name not in COMMANDS:
        advice = f"use one of {', '.join(COMMANDS)}{suggestion(name, COMMANDS)}"
        if name == "sim":
            advice = "the simulator is a separate command: run sim --help"
        print(f"odradek: no command {ascii(name)[:80]}: {advice}", file=sys.stderr)
        return 2
    for words in NEED_UNIX:
        if not UNIX and argv[: len(words)] == words:
            print(f"odradek: {not_ported(' '.join(words))}", file=sys.stderr)
            return 1
    if name == "serve":
        if own_process and not _use_build():
            return 1
        gc.set_threshold(*STARTING_GC_THRESHOLDS)
        if own_process:
            from odradek.io.broker.startup.lazy_imports import defer_unused_imports  # noqa: PLC0415 - start-up time

            defer_unused_imports()
            block()  # Signals wait until a node can handle them.
            write_as_on_unix(sys.stdout)
            write_as_on_unix(sys.stderr)
    try:
        command = import_module(COMMANDS[name][0])
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    with private_umask() if name in WRITE_DATA_FILES else nullcontext():
        code: int = command.main(argv[1:])
    return code


def _help_command(words: list[str]) -> list[str]:
    """The command line that `odradek help WORDS` stands for. Only a command and its verbs are kept, so nothing runs."""
    if words[0] not in COMMANDS:
        return words[:1]
    from odradek.io.cli.installation.completion import command_path  # noqa: PLC0415 - start-up time

    found = command_path(words)
    unknown_verb = found.rest[:1] if found.verbs else []
    return [*found.words, *unknown_verb, "--help"]


def _use_build() -> bool:
    """Switch to the compiled request path, if there is one. If the user named a build that is unusable, print an error
    and return False."""
    from odradek.io.broker import compiled  # noqa: PLC0415 - start-up time

    if any(isinstance(entry, compiled.BuildFinder) for entry in sys.meta_path):  # This node is forked.
        return True
    try:
        finder = compiled.chosen_build()
    except compiled.UnusableBuild as error:
        print(f"odradek: {error}: run odradek compile for it, or unset ODRADEK_COMPILED", file=sys.stderr)
        return False
    if finder is not None:
        with suppress(compiled.UnusableBuild):  # A program that has imported the core already goes on interpreted.
            finder.install()
    return True


def usage() -> str:
    """Return the list of commands, grouped by task."""
    lines = ["usage: odradek COMMAND [OPTIONS]"]
    for task, commands in COMMANDS_BY_TASK.items():
        lines += ["", f"{task}:", *[f"  {name:<12} {text}" for name, (_, text) in commands.items()]]
    return "\n".join([*lines, "", SIMULATOR, "odradek COMMAND --help shows the options."])
