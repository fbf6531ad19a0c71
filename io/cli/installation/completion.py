"""The command `odradek completion` prints completion scripts for bash, zsh and fish, and the words that they offer.

Verbs and options are not listed here: they are parsed from the `--help` text of each command.

Topics and groups are requested from the cluster that the line names, for at most `CLUSTER_WAIT_S`.

Invariant: of a command line that is being typed, nothing runs but the `--help` of a known command and verb.
"""

# ruff: noqa: PLC0415 - a shell waits for each completion, and `terminal` imports the Kafka client

import io
import re
import sys
from contextlib import redirect_stdout, suppress
from importlib import import_module
from itertools import pairwise
from typing import NamedTuple

from odradek.io.base.errors import Failed, Usage
from odradek.io.base.words import LEADING, command_first, is_leading
from odradek.io.cli.shared.command_table import COMMANDS

CLUSTER_WAIT_S = 1.0
PLAIN_NAME = re.compile(r"[\w.@+][\w.@+-]*", re.ASCII)
"""Only such names are offered. Any client can name a group, and a shell inserts a completion without quotes."""
TOPIC_VERBS = ("describe", "alter", "delete", "size", "delete-records", "clean", "replay", "keep-local")
GROUP_VERBS = ("describe", "explain", "alter", "reset-offsets", "delete")
ARGUMENTS: dict[tuple[str, ...], str] = {
    **{(command,): "TOPIC" for command in ("consume", "produce", "export", "erase")},
    **{("topic", verb): "TOPIC" for verb in TOPIC_VERBS},
    **{("group", verb): "GROUP" for verb in GROUP_VERBS},
}
"""What the positional arguments of a command name."""
NAMING_OPTIONS = {"--topic": "TOPIC", "--group": "GROUP", "--share": "GROUP"}

SCRIPTS = {
    "bash": """_odradek() {
    local IFS=$'\\n' words
    IFS=' ' read -ra words <<<"${COMP_LINE:0:COMP_POINT}"
    [[ ${COMP_LINE:COMP_POINT-1:1} == ' ' ]] && words+=('')
    COMPREPLY=($(odradek completion --words "${words[@]:1}" 2>/dev/null))
}
complete -o default -F _odradek odradek
""",
    "zsh": """#compdef odradek
_odradek() {
    local -a found
    found=(${(f)"$(odradek completion --words "${(@)words[2,CURRENT]}" 2>/dev/null)"})
    if (( $#found )); then compadd -a found; else _files; fi
}
if [[ $funcstack[1] == _odradek ]]; then _odradek "$@"; else compdef _odradek odradek; fi
""",
    "fish": """function __odradek_words
    set -l words (commandline -opc)
    set -l last (commandline -ct)
    set -e words[1]
    odradek completion --words $words "$last" 2>/dev/null; or __fish_complete_path "$last"
end
complete -c odradek -f -a '(__odradek_words)'
""",
}
EXAMPLES = """examples:
  source <(odradek completion bash)     # in ~/.bashrc
  source <(odradek completion zsh)      # in ~/.zshrc, after compinit
  odradek completion fish | source      # in ~/.config/fish/config.fish"""


class CommandPath(NamedTuple):
    """The beginning of a command line, up to its last known verb."""

    words: list[str]
    """The command and its verbs."""
    rest: list[str]
    help: str
    verbs: list[str]
    """The verbs that may follow. It is empty if options and arguments follow."""


def main(argv: list[str]) -> int:
    """Run `odradek completion`; returns the exit code."""
    if argv[:1] == ["--words"] and len(argv) <= 2:  # The name of a command, which needs only their table.
        matches = [name for name in COMMANDS if name.startswith("".join(argv[1:]))]
        sys.stdout.buffer.write("".join(f"{name}\n" for name in matches).encode())
        return 0 if matches else 1
    from odradek.io.cli.shared.terminal import run

    return run(_completion, argv)


def _completion(argv: list[str]) -> int:
    from odradek.io.cli.shared.terminal import Parser, put

    if argv[:1] == ["--words"]:  # The scripts call this; the last word is the unfinished one.
        *before, last = argv[1:]
        matches = [word for word in _candidates(before, last) if word.startswith(last)]
        put("".join(f"{word}\n" for word in matches))
        return 0 if matches else 1
    parser = Parser("odradek completion", "Print the script with which a shell completes odradek.", EXAMPLES)
    parser.add_argument("shell", choices=SCRIPTS)
    put(SCRIPTS[parser.parse_args(argv).shell])
    return 0


def _candidates(before: list[str], last: str) -> list[str]:
    if before[-1:] == ["--profile"] or before in (["profile", verb] for verb in ("use", "describe", "delete")):
        from odradek.io.cli.shared import profile_files

        return profile_files.names()
    words = command_first(before)
    if not words:
        return list(COMMANDS)
    if words[0] not in COMMANDS or "--" in words:
        return []
    path = command_path(words)
    if path.verbs:
        return [] if path.rest else path.verbs
    options: list[str] = []
    kind = ARGUMENTS.get(tuple(path.words))
    has_argument = any("-" not in (left[:1], word[:1]) for left, word in pairwise(["", *path.rest]))
    if has_argument and path.words in (["produce"], ["export"]):  # Files follow the topic.
        kind = None
    for usage in re.findall(r"(?m)^  ([-{]\S+(?: \S+)*)", path.help.partition("\nexample")[0]):
        flags = re.findall(r"(?:^|, )(--?\w[\w-]*)", usage)
        choices = re.search(r"\{(.*?)\}", usage)
        if choices and (before[-1] in flags or not (flags or path.rest or last.startswith("-"))):
            return choices[1].split(",")
        if before[-1] in flags and usage.split()[-1] not in flags:  # The option takes a value.
            kind = "TOPIC" if usage.endswith(" TOPIC") else next(filter(None, map(NAMING_OPTIONS.get, flags)), None)
        options += flags
    if last.startswith("-"):
        return options
    return _names_in_cluster(kind, path.rest) if kind and "--brokers" in options else []


def command_path(words: list[str]) -> CommandPath:
    """Split a command line that begins with a known command."""
    path, rest = words[:1], words[1:]
    while " VERB " in (text := _help(path)).partition("\n")[0]:
        verbs = re.findall(r"(?m)^  ([a-z][a-z-]*) ", text)
        rest = command_first(rest)
        if not rest or rest[0] not in verbs:
            return CommandPath(path, rest, text, verbs)
        path.append(rest.pop(0))
    return CommandPath(path, rest, text, [])


def _names_in_cluster(kind: str, words: list[str]) -> list[str]:
    """The topics or groups of the cluster that the options among `words` name. After any failure there are none."""
    from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client
    from odradek.io.client.admin.groups import list_groups
    from odradek.io.client.errors import ClientError

    parser = Parser("", "", "")
    add_cluster_options(parser)
    connection = [word for left, word in pairwise(["", *words]) if left in LEADING or is_leading(word)]
    try:
        with client(parser.parse_args([*connection, f"--timeout={CLUSTER_WAIT_S}"])) as connected:
            if kind == "TOPIC":
                names = list(connected.cluster(None).topics)
            else:
                names = [group.name for group in list_groups(connected)]
    except ClientError, Failed, Usage, OSError:
        return []
    return sorted(filter(PLAIN_NAME.fullmatch, names))


def _help(path: list[str]) -> str:
    """The help of a command, without colours."""
    with redirect_stdout(io.StringIO()) as printed, suppress(SystemExit):
        import_module(COMMANDS[path[0]][0]).main([*path[1:], "--help"])
    return re.sub(r"\x1b\[[0-9;]*m", "", printed.getvalue())
