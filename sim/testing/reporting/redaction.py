"""This module keeps the secrets of a tested service out of the JUnit file and the timeline.

A CI system masks secrets in its logs, but not in the files that it keeps. The terminal shows the command that repeats a
run unmasked, so that it can be pasted.
"""

import os
import shlex
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final

from odradek.io.base.masking import Secrets, secrets_in_command

INHERITED_LENGTH_MIN: Final = 8
"""A shorter value of an inherited variable is taken for a switch, as in `TOKENIZERS_PARALLELISM=1`."""

Redact = Callable[[str], str]
"""A function that returns a text with its secrets masked."""


def redaction(options: Iterable[Sequence[str]] = (), passwords: Iterable[str] = ()) -> Redact:
    """Make the function that masks these passwords, the secrets in the values of each option, and those in the
    variables that a service inherits from this process."""
    variables = [f"{name}={value}" for name, value in os.environ.items() if not os.path.exists(value)]
    inherited = [secret for secret in secrets_in_command(variables) if len(secret) >= INHERITED_LENGTH_MIN]
    given = [secret for values in options for secret in _secrets_in(values)]
    return Secrets({}, known=[*passwords, *given, *inherited]).known_hidden_in


def _secrets_in(values: Sequence[str]) -> Iterator[str]:
    yield from secrets_in_command(values)
    for value in values:
        with suppress(ValueError):  # A value may be a quoted command.
            yield from secrets_in_command(shlex.split(value))
