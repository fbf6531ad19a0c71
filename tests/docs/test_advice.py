"""Every `odradek …` command in a message of the product or in the manual is accepted by the real parser."""

import argparse
import ast
import io
import re
import shlex
from contextlib import redirect_stderr, redirect_stdout, suppress
from unittest.mock import patch

import pytest

from odradek.io.base.advice import CLUSTER_COMMAND, with_connection_options
from odradek.io.cli.commands import COMMANDS, main
from odradek.io.cli.terminal import Parser, connection_options, reaching
from tests.docs.markdown import ROOT

NAMES = "|".join(COMMANDS)
QUOTED = re.compile(rf"([`'“])(odradek (?:{NAMES})\b[^`'”]*)(?:\1|”)")
INCOMPLETE = re.compile("are required|expected one argument")
MENTIONS = {"odradek consume -o json", "odradek quota set --default-client", "odradek schema check --against"}
"""Messages name these options of commands, and do not recommend to run just this."""
PLACEHOLDER = re.compile(r"\{\}|(?<![\w.-])(?:[A-Z]{1,}(?::[A-Z]+)?)(?![\w.-])")


class Parsed(BaseException):
    """Ends a command as soon as its command line is accepted."""


def complaint_about(command):
    """What the parser says about a command line; empty if it accepts it.  The command itself never runs.  A mention
    of a command may leave out what is required, so only a command with an option must be complete."""
    parse = argparse.ArgumentParser.parse_args, Parser.parse_args

    def stop_after(parse_args):
        def parse_and_stop(*arguments):
            parse_args(*arguments)
            raise Parsed

        return parse_and_stop

    words = shlex.split(PLACEHOLDER.sub("1", command.replace("…", "")))[1:]
    has_options = any(word.startswith("-") for word in words)
    with (
        patch.object(argparse.ArgumentParser, "parse_args", stop_after(parse[0])),
        patch.object(Parser, "parse_args", stop_after(parse[1])),
        patch("gc.disable"),
        redirect_stdout(io.StringIO()),
        redirect_stderr(io.StringIO()) as printed,
        suppress(Parsed, SystemExit),
    ):
        main(
            words
            if has_options and words[0] not in ("run", "serve") and words[:2] != ["cluster", "serve"]
            else [*words, "--help"]
        )
    return printed.getvalue()


def messages():
    """The texts of core/ and io/ except docstrings, with `{}` for each value that is filled in."""
    for path in sorted([*(ROOT / "core").rglob("*.py"), *(ROOT / "io").rglob("*.py")]):
        source = path.read_text("utf-8")
        if "odradek " not in source.replace("odradek import", ""):
            continue
        nodes = list(ast.walk(ast.parse(source)))
        skipped = {id(node.value) for node in nodes if isinstance(node, ast.Expr)}
        skipped |= {id(part) for node in nodes if isinstance(node, ast.JoinedStr) for part in node.values}
        for node in nodes:
            if isinstance(node, ast.JoinedStr):
                yield "".join(part.value if isinstance(part, ast.Constant) else "{}" for part in node.values)
            elif isinstance(node, ast.Constant) and isinstance(node.value, str) and id(node) not in skipped:
                yield node.value


def test_the_commands_that_messages_recommend_are_accepted_with_the_options_that_are_added():
    texts = list(messages())
    quoted = {found[2] for text in texts for found in QUOTED.finditer(text)}
    quoted |= {text for text in texts if re.fullmatch(rf"odradek (?:{NAMES}) [a-z][^\n]* --?[a-z][^\n]*", text)}
    complaints = {command: complaint_about(command) for command in quoted - MENTIONS}
    for command in filter(CLUSTER_COMMAND.match, quoted):
        completed = with_connection_options(f"`{command}`", [("-b", "127.0.0.1:1")]).strip("`")
        if "unrecognized" in (complaint := complaint_about(completed)):
            complaints[completed] = complaint

    assert len(quoted) > 20
    assert {command: complaint for command, complaint in complaints.items() if complaint} == {}


def test_the_commands_in_the_text_of_the_manual_are_accepted():
    """Those in code blocks run in `test_examples.py`, and the reference of commands is made from the parsers."""
    pages = [path for path in (ROOT / "docs").rglob("*.md") if path.name != "commands.md"]
    texts = [" ".join(re.sub(r"(?s)```.*?```", "", path.read_text("utf-8")).split()) for path in pages]
    commands = {found[1] for text in texts for found in re.finditer(rf"`(odradek (?:{NAMES})\b[^`|<>]*)`", text)}
    complaints = {command: complaint_about(command) for command in commands}

    # The manual also names an option of a command without the rest, as in "`odradek consume --share` reads…".
    complaints = {command: text for command, text in complaints.items() if not INCOMPLETE.search(text)}

    assert len(commands) > 50
    assert {command: complaint for command, complaint in complaints.items() if complaint} == {}


@pytest.mark.parametrize("command", ["odradek topic purge", "odradek topic list --all", "odradek topic alter -p 2"])
def test_a_wrong_command_is_noticed(command):
    assert complaint_about(command)


def test_advice_gets_the_address_and_the_login_but_no_password():
    parser = Parser("odradek", "", "")
    reaching(parser)
    chosen = parser.parse_args(["-b", "h:1", "--command-config", "my file", "-X", "sasl.password=hunter2"])

    assert with_connection_options("`odradek topic list`, `odradek log verify d`", connection_options(chosen)) == (
        "`odradek topic list -b h:1 --command-config 'my file' -X sasl.password=SECRET`, `odradek log verify d`"
    )
