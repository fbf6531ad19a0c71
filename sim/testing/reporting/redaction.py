"""This module keeps the secrets of a tested service out of the JUnit file and the timeline.

A CI system masks secrets in its logs, but not in the files that it keeps. The terminal shows the command that repeats a
run unmasked, so that it can be pasted.
"""

import json
import os
import re
import shlex
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final
from urllib.parse import unquote_plus

import attrs

from odradek.io.base.masking import DISTINCTIVE_LENGTH, MASK, Secrets, looks_secret, secrets_in_command

INHERITED_LENGTH_MIN: Final = 8
"""A shorter value of an inherited variable is taken for a switch, as in `TOKENIZERS_PARALLELISM=1`."""
FIELD: Final = re.compile(rb'"([\w.-]{1,60})"\s*:\s*"((?:\\.|[^"\\])+)|(?:^|[?& ])([\w.%-]{1,60})=([^&\s"]+)')
"""The name and the value of a string in JSON, or of a field of a form or a query."""
ORDINARY_NAME: Final = re.compile(
    r"(?i)^(?!.*(api|access|account|secret|private|licen|auth|subscription)).*key$|idempoten|type$|^access-control-"
)
"""Such fields and headers only look like secrets, and reports need them."""
JWT_START: Final = b"eyJ"
CUT_SECRET_CHARS_MIN: Final = 12
"""Reports cut long texts. The beginning of a secret is masked if it has this length, or if an ellipsis follows."""

Redact = Callable[[str], str]
"""A function that returns a text with its secrets masked."""


@attrs.frozen(repr=False)
class _KnownSecrets:
    """A `Redact` that equals any other one with the same secrets, because it is part of the value that describes a
    test."""

    values: frozenset[str]
    secrets: Secrets = attrs.field(eq=False)

    def __call__(self, text: str) -> str:
        return self.secrets.known_hidden_in(text)


def redaction(options: Iterable[Sequence[str]] = (), passwords: Iterable[str] = ()) -> Redact:
    """Make the function that masks these passwords, the secrets in the values of each option, and those in the
    variables that a service inherits from this process."""
    variables = [f"{name}={value}" for name, value in os.environ.items() if not os.path.exists(value)]
    inherited = [secret for secret in secrets_in_command(variables) if len(secret) >= INHERITED_LENGTH_MIN]
    given = [secret for values in options for secret in _secrets_in(values)]
    known = [*passwords, *given, *inherited]
    return _KnownSecrets(frozenset(known), Secrets({}, known=known))


def _secrets_in(values: Sequence[str]) -> Iterator[str]:
    yield from secrets_in_command(values)
    for value in values:
        with suppress(ValueError):  # A value may be a quoted command.
            yield from secrets_in_command(shlex.split(value))


def is_secret_field(name: str) -> bool:
    """Return whether a field or a header of HTTP may hold a password, a cookie or a token."""
    return (looks_secret(name) or name.lower() in ("jwt", "session", "csrf")) and not ORDINARY_NAME.search(name)


def without_secret_fields(body: bytes) -> bytes:
    """Return JSON or a form with a mask in place of each secret."""
    return FIELD.sub(
        lambda field: field[0].removesuffix(secret) + b"***" if (secret := _secret_of(field)) else field[0], body
    )


def secrets_in_message(headers: Iterable[tuple[bytes, bytes]], body: bytes) -> Iterator[str]:
    """Yield the secrets of an HTTP request or response, as they are written there and without their escapes."""
    secrets = list(map(_secret_of, FIELD.finditer(body)))
    for name, value in headers:
        if name in (b"cookie", b"set-cookie"):
            cookies = value.split(b";")[: 1 if name == b"set-cookie" else None]
            values = [cookie.partition(b"=")[2].strip() for cookie in cookies]
            secrets += [value for value in values if len(value) >= DISTINCTIVE_LENGTH]  # Not `lang=en`.
        elif is_secret_field(name.decode()):
            secrets += value.split()[-1:]  # This leaves out a scheme, such as `Bearer`.
    for text in (secret.decode(errors="replace") for secret in secrets if secret):
        yield from (text, unquote_plus(text))
        with suppress(ValueError):
            yield json.loads(f'"{text}"')


def _secret_of(field: re.Match[bytes]) -> bytes:
    name = unquote_plus((field[1] or field[3]).decode())
    value = field[2] or field[4]
    return value if is_secret_field(name) or value.startswith(JWT_START) else b""


def with_secrets(redact: Redact, secrets: Iterable[str]) -> Redact:
    """Extend a redaction by the secrets that runs have seen. Each journey may have its own, so they are looked up by
    their beginnings, and the time hardly depends on their number."""
    ordered = sorted(secrets)
    short = Secrets({}, known=[secret for secret in ordered if len(secret) < DISTINCTIVE_LENGTH])
    beginnings = {secret[:DISTINCTIVE_LENGTH] for secret in ordered if len(secret) >= DISTINCTIVE_LENGTH}

    def masked(text: str) -> str:
        pieces = []
        end = 0
        for start in range(len(text)):
            may_begin = start >= end and text[start : start + DISTINCTIVE_LENGTH] in beginnings
            if may_begin and (length := _length_of_secret(text[start:], ordered)):
                pieces += [text[end:start], MASK]
                end = start + length
        return redact(short.known_hidden_in("".join(pieces) + text[end:]))

    return masked if ordered else redact


def _length_of_secret(text: str, ordered: list[str]) -> int:
    """Return the length of the whole or cut secret with which a text begins; 0 if there is none."""
    position = bisect_left(ordered, text)
    neighbours = ordered[max(0, position - 1) : position + 1]
    length = max(len(os.path.commonprefix([text, secret])) for secret in neighbours)  # noqa: RUF071 - no paths
    if length >= CUT_SECRET_CHARS_MIN or text[length : length + 1] == "…":
        return length
    return next((size for size in range(length, 0, -1) if ordered[bisect_left(ordered, text[:size])] == text[:size]), 0)
