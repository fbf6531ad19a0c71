"""This module generates the reference of the commands of `odradek` and their options, from the parsers behind `--help`.

It relies on a command with verbs listing them in its help.
Invariant: the page does not depend on the terminal or on the version of Python, as the text of `--help` does.
"""

import argparse
import io
import re
import textwrap
from collections import Counter
from collections.abc import Iterator
from contextlib import redirect_stdout, suppress
from typing import NamedTuple
from unittest.mock import patch

from odradek.io.cli.commands import COMMANDS, NEED_UNIX, main
from tests.docs.markdown import COLUMNS, code, plain, table

COMMON_MIN = 12
"""An option that so many commands share is described once."""


class Option(NamedTuple):
    """`name` is its longest spelling."""

    name: str
    usage: str
    meaning: str


class Command(NamedTuple):
    """`notes` are the paragraphs after the options in its help, without the examples."""

    words: tuple[str, ...]
    summary: str
    arguments: str
    options: list[Option]
    notes: list[str]


def parts() -> Iterator[str]:
    commands = [command for name in COMMANDS for command in _commands((name,))]
    counts = Counter(option for command in commands for option in command.options if option.name.startswith("-"))
    common = [option for option, count in counts.items() if count >= COMMON_MIN]

    yield "# Commands"
    yield "`--help` of a command also has examples. [The command line](../using/command-line.md) is an introduction."
    rows = []
    for name, (_, summary) in COMMANDS.items():
        own = [one.words for one in commands if one.words[0] == name]
        links = [f"[{' '.join(words)}](#odradek-{'-'.join(words)})" for words in own]
        rows.append((", ".join(links), plain(summary)))
    yield table(("command", "what it does"), rows)
    yield "## Common options"
    yield "In all tables, a default is in round brackets, and a variable that sets the option is in square brackets."
    yield table(("option", "meaning"), [option[1:] for option in common])
    yield "## Commands that need Linux or macOS"
    yield code(" ".join(words) for words in NEED_UNIX) + "."
    for command in commands:
        yield from _section(command, common)


def _section(command: Command, common: list[Option]) -> Iterator[str]:
    name = " ".join(("odradek", *command.words))
    yield f"## {name}"
    yield f"`{name} [OPTIONS]{command.arguments}`"
    yield plain(command.summary)
    if own := [option[1:] for option in command.options if option not in common]:
        yield table(("option", "meaning"), own)
    if shared := [option.name for option in command.options if option in common]:
        yield f"[Common options](#common-options): {code(shared)}."
    if command.notes:
        lines = "\n\n".join(command.notes).split("\n")
        filled = [textwrap.fill(line, COLUMNS, subsequent_indent="  ") for line in lines]
        yield "\n".join(["```text", *filled, "```"])


def _commands(words: tuple[str, ...]) -> Iterator[Command]:
    """The command with these words, or each of its verbs."""
    parsers: list[argparse.ArgumentParser] = []
    with (
        patch.object(argparse.ArgumentParser, "print_help", lambda parser, file=None: parsers.append(parser)),
        patch("gc.disable"),
        redirect_stdout(io.StringIO()) as printed,
        suppress(SystemExit),
    ):
        main([*words, "--help"])
    if parsers:
        yield _described(words, parsers[0])
        return
    verbs = re.findall(r"(?m)^  ([a-z][a-z-]*) +\S", printed.getvalue())
    assert verbs, f"odradek {' '.join(words)} --help shows neither options nor verbs"
    for verb in verbs:
        yield from _commands((*words, verb))


def _described(words: tuple[str, ...], parser: argparse.ArgumentParser) -> Command:
    actions = [one for one in parser._actions if one.help != argparse.SUPPRESS and "--help" not in one.option_strings]
    options = []
    for action in actions:
        if action.option_strings or action.help:
            usage = " ".join(filter(None, (", ".join(action.option_strings), _value(action))))
            meaning = plain((action.help or "") % vars(action))
            options.append(Option(max(action.option_strings, key=len, default=usage), f"`{usage}`", meaning))
    arguments = "".join(f" {_value(action)}" for action in actions if not action.option_strings)
    paragraphs = (parser.epilog or "").strip().split("\n\n")
    notes = [text for text in paragraphs if text and not text.startswith("example")]
    return Command(words, parser.description or "", arguments, options, notes)


def _value(action: argparse.Action) -> str:
    """What follows an option, or stands for a positional argument."""
    if action.nargs == 0:
        return ""
    name = action.metavar or ("|".join(map(str, action.choices)) if action.choices else action.dest.upper())
    return {"?": f"[{name}]", "*": f"[{name}…]", "+": f"{name}…"}.get(str(action.nargs), f"{name}")
