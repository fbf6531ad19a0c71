"""This module helps to parse a command line: it suggests a word for a misspelt one, and moves connection options that
come before their command."""

import re
from collections.abc import Collection, Iterable, Sequence

LEADING = ("-b", "--brokers", "--bootstrap-server", "--profile", "--command-config", "-X")
SYNONYMS = {
    **{"ls": "list", "rm": "delete", "remove": "delete", "add": "create", "get": "describe", "show": "describe"},
    # The verbs of rpk.
    **{"add-partitions": "alter", "alter-config": "alter", "describe-storage": "size"},
    **{"trim-prefix": "delete-records", "seek": "reset-offsets"},
}
MOVED_VERBS = {"odradek topic consume": "odradek consume", "odradek topic produce": "odradek produce"}
"""What users of rpk type, and the command that does it here."""
LOGIN_OPTIONS = ("-u", "--user", "--login", "--add-scram", "--hmac")
"""Options of this or another program, near which a password or a key may stand."""


def is_leading(word: str) -> bool:
    """Whether a word is one of the connection options `LEADING`, with or without its value."""
    return word.partition("=")[0] in LEADING or word[:2] in LEADING


def command_first(argv: list[str]) -> list[str]:
    """Move leading connection options behind the command: `-b HOST topic list` becomes `topic -b HOST list`. If no
    command follows the options, the result is empty."""
    at = 0
    while at < len(argv) and is_leading(argv[at]):
        at += 2 if argv[at] in LEADING else 1
    return [argv[at], *argv[:at], *argv[at + 1 :]] if at < len(argv) else []


def suggestion(word: str, known: Iterable[str]) -> str:
    """Return the suffix "; did you mean X?" for an error message, where X is the known word closest to `word`. It is
    empty if no word is close."""
    from difflib import get_close_matches  # noqa: PLC0415 - start-up time

    names = {name.lstrip("-"): name for name in known}
    bare = word[:80].lstrip("-").lower()
    synonym = SYNONYMS.get(bare, "")
    close = [synonym] if synonym in names else get_close_matches(bare, names, n=1, cutoff=0.7)
    return f"; did you mean {names[close[0]]}?" if close else ""


def unrecognized(words: list[str], argv: Sequence[str], options: Collection[str]) -> str:
    """The error for the `words` of the command line `argv` that a parser has left over.

    A misspelled option may have a password. So may a word that belongs to no option, if the command takes a password or
    if its command line is about a secret.
    """
    from odradek.io.base.masking import MASK, Secrets, looks_secret, secrets_in_command  # noqa: PLC0415 - start-up time

    names = [word.partition("=")[0] for word in argv if word.startswith("-") or "=" in word]
    is_about_secrets = "--password" in options or any(name in LOGIN_OPTIONS or looks_secret(name) for name in names)
    shown = [_masked(word, MASK) if is_about_secrets or "@" in word else word for word in words]
    text = Secrets({}, known=secrets_in_command(words)).known_hidden_in(" ".join(shown))
    first = next((word.partition("=")[0] for word in words if word.startswith("-")), "")
    return f"unrecognized arguments: {text}{suggestion(first, options)}"


def _masked(word: str, mask: str) -> str:
    """Replace a word by the mask, except for the name of an option."""
    option = re.match(r"--\w[\w-]*(?:=|$)|-\w$", word)
    name = option[0] if option else ""
    return word if word == name else name + mask
