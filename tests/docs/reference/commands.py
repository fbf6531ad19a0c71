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
"""An option that so many commands share is described at the top.  Any other is described where it first occurs."""
COMMON = ""
"""Stands for the section "Common options" where the name of a command's section is expected."""
CONNECTION = ("--bootstrap-server", "--profile", "--command-config", "-X")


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
    families = {name: list(_commands((name,))) for name in COMMANDS}
    counts = Counter(option for verbs in families.values() for verb in verbs for option in verb.options)
    common: dict[str, Option] = {}
    for option, count in counts.most_common():
        if count >= COMMON_MIN and option.name.startswith("-"):
            common.setdefault(option.name, option)

    yield "# Commands"
    yield "Each command's `--help` also has examples. [The command line](../using/command-line.md) is an introduction."
    yield ", ".join(f"[{name}](#odradek-{name})" for name in families)
    yield f"These commands need Linux or macOS: {code(' '.join(words) for words in NEED_UNIX)}."
    yield "## Common options"
    yield "Defaults are in parentheses, and environment variables in square brackets."
    yield table(("option", "meaning"), [(option.usage, option.meaning) for option in common.values()])
    yield f"The *connection options* are {code(CONNECTION)}."
    homes = dict.fromkeys(common.values(), COMMON)
    first_uses: dict[str, str] = {}
    for name, verbs in families.items():
        yield f"## odradek {name}"
        yield from _section(verbs, homes)
        for verb in verbs:
            yield from _notes(verb, first_uses)
            for option in verb.options:
                if option.name.startswith("-"):
                    homes.setdefault(option, name)


def _section(verbs: list[Command], homes: dict[Option, str]) -> Iterator[str]:
    """One table for a command: each verb with its own options, and then the options that several verbs share.

    `homes` has the options that the page has already described, each with the command of that section, or `COMMON`.
    """
    by_verbs = _options_by_verbs(verbs)
    rows = []
    for verb in verbs:
        usage = f"`{' '.join(verb.words)}{verb.arguments}`"
        if len(verbs) == 1:
            yield f"{usage}: " * bool(verb.arguments) + " ".join(plain(verb.summary).split())
        else:
            rows.append((f"**{usage}**", plain(verb.summary)))
        own = by_verbs.get((verb.words[-1],), [])
        rows += [(option.usage, option.meaning) for option in own if option not in homes]

    for names, options in by_verbs.items():
        shared = [(option.usage, option.meaning) for option in options if option not in homes]
        if shared and len(names) > 1:
            rows += [(f"**For {_subject(names, verbs)}:**", ""), *shared]
    if rows:
        yield table(("option" if len(verbs) == 1 else "verb, option", "meaning"), rows)
    sentences = []
    for names, options in by_verbs.items():
        if described := [option for option in options if option in homes]:
            beginning = f"For {_subject(names, verbs)}:" if len(verbs) > 1 else "It also takes"
            sentences.append(f"{beginning} {_references(described, homes)}.")
    if sentences:
        yield " ".join(sentences)


def _references(options: list[Option], homes: dict[Option, str]) -> str:
    """The names of options, grouped by the section that describes them, with a link to each section."""
    by_home: dict[str, list[str]] = {}
    for option in options:
        by_home.setdefault(homes[option], []).append(option.name)
    common = [_listed(by_home.pop(COMMON))] if COMMON in by_home else []
    return "; ".join(common + [f"{code(names)} as for [{home}](#odradek-{home})" for home, names in by_home.items()])


def _options_by_verbs(verbs: list[Command]) -> dict[tuple[str, ...], list[Option]]:
    """Each option of a command once, under the names of the verbs that take it."""
    by_verbs: dict[tuple[str, ...], list[Option]] = {}
    for option in dict.fromkeys(option for verb in verbs for option in verb.options):
        names = tuple(verb.words[-1] for verb in verbs if option in verb.options)
        by_verbs.setdefault(names, []).append(option)
    return by_verbs


def _subject(names: tuple[str, ...], verbs: list[Command]) -> str:
    others = [verb.words[-1] for verb in verbs if verb.words[-1] not in names]
    if not others:
        return "all verbs"
    return f"all but {code(others)}" if 2 * len(others) < len(names) else code(names)


def _listed(names: list[str]) -> str:
    """Names of common options, with one link in place of the connection options."""
    if not set(CONNECTION) <= set(names):
        return code(names)
    others = [f"`{name}`" for name in names if name not in CONNECTION]
    return ", ".join(["[connection options](#common-options)", *others])


def _notes(command: Command, first_uses: dict[str, str]) -> Iterator[str]:
    """The notes of a command.  `first_uses` has the command that first explained a list, such as that of decoders."""
    if not command.notes:
        return
    name = " ".join(("odradek", *command.words))
    lines = [f"{name}:"] if len(command.words) > 1 else []
    for note in re.split(r"\n(?=\S)", "\n".join(command.notes)):
        title, _, body = note.partition(":")
        first_use = first_uses.setdefault(body, name) if "\n" in body else name
        lines += note.split("\n") if first_use == name else [f"{title}: as for {first_use}"]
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
    actions = [
        parser_action
        for parser_action in parser._actions
        if parser_action.help != argparse.SUPPRESS and "--help" not in parser_action.option_strings
    ]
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
