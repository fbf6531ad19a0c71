"""This module helps to parse a command line: it suggests a word for a misspelt one, and moves connection options that
come before their command."""

from collections.abc import Iterable

LEADING = ("-b", "--brokers", "--bootstrap-server", "--profile", "--command-config", "-X")
SYNONYMS = {
    **{"ls": "list", "rm": "delete", "remove": "delete", "add": "create", "get": "describe", "show": "describe"},
    # The verbs of rpk.
    **{"add-partitions": "alter", "alter-config": "alter", "describe-storage": "size"},
    **{"trim-prefix": "delete-records", "seek": "reset-offsets"},
}
MOVED_VERBS = {"odradek topic consume": "odradek consume", "odradek topic produce": "odradek produce"}
"""What users of rpk type, and the command that does it here."""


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


def unrecognized(words: list[str], options: Iterable[str]) -> str:
    """The error for the words that a parser has left over. A misspelled option may have a password."""
    from odradek.io.base.masking import Secrets, secrets_in_command  # noqa: PLC0415 - start-up time

    first = next((word.partition("=")[0] for word in words if word.startswith("-")), "")
    text = Secrets({}, known=secrets_in_command(words)).known_hidden_in(" ".join(words))
    return f"unrecognized arguments: {text}{suggestion(first, options)}"
