"""The command `odradek completion` prints completion scripts for bash, zsh and fish, and the words that they offer.

Verbs and options are not listed here: they are parsed from the `--help` text of each command.

Invariant: of a command line that is being typed, nothing runs but the `--help` of a known command and verb.
"""

import io
import re
from contextlib import redirect_stdout, suppress
from importlib import import_module

from odradek.io.base.words import command_first
from odradek.io.cli import profile_files
from odradek.io.cli.commands import COMMANDS
from odradek.io.cli.terminal import Parser, put, run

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


def main(argv: list[str]) -> int:
    """Run `odradek completion`; returns the exit code."""
    return run(_completion, argv)


def _completion(argv: list[str]) -> int:
    if argv[:1] == ["--words"]:  # The scripts call this; the last word is the unfinished one.
        *before, last = argv[1:] or [""]
        matches = [word for word in _candidates(before, last) if word.startswith(last)]
        put("".join(f"{word}\n" for word in matches))
        return 0 if matches else 1
    parser = Parser("odradek completion", "Print the script with which a shell completes odradek.", EXAMPLES)
    parser.add_argument("shell", choices=SCRIPTS)
    put(SCRIPTS[parser.parse_args(argv).shell])
    return 0


def _candidates(before: list[str], last: str) -> list[str]:
    if before[-1:] == ["--profile"] or before in (["profile", verb] for verb in ("use", "describe", "delete")):
        return profile_files.names()
    words = command_first(before)
    if not words:
        return list(COMMANDS)
    if words[0] not in COMMANDS or "--" in words:
        return []
    path, rest = words[:1], words[1:]
    while " VERB " in (text := _help(path)).partition("\n")[0]:
        verbs = re.findall(r"(?m)^  ([a-z][a-z-]*) ", text)
        if not (rest := command_first(rest)):
            return verbs
        if rest[0] not in verbs:
            return []
        path.append(rest.pop(0))
    options: list[str] = []
    for usage in re.findall(r"(?m)^  ([-{]\S+(?: \S+)*)", text.partition("\nexample")[0]):
        flags = re.findall(r"(?:^|, )(--?\w[\w-]*)", usage)
        choices = re.search(r"\{(.*?)\}", usage)
        if choices and (before[-1] in flags or not (flags or rest or last.startswith("-"))):
            return choices[1].split(",")
        options += flags
    return options if last.startswith("-") else []


def _help(path: list[str]) -> str:
    """The help of a command, without colours."""
    with redirect_stdout(io.StringIO()) as printed, suppress(SystemExit):
        import_module(COMMANDS[path[0]][0]).main([*path[1:], "--help"])
    return re.sub(r"\x1b\[[0-9;]*m", "", printed.getvalue())
