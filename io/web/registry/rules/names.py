"""Subjects and their contexts.  `:.staging:orders` is the subject `orders` in the context `.staging`.

Invariant: a subject of the default context has no prefix.  `:.staging:` names the context itself; "" the default one.
"""

import re

from odradek.io.web.registry.errors import Code, RegistryError, brief

DEFAULT = "."
ALL_CONTEXTS = ":.__GLOBAL:"
ANY_CONTEXT = ":*:"
SUBJECT_CHARS_MAX = 1024
CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f]")


def split(subject: str, context: str = DEFAULT) -> tuple[str, str]:
    """Split a subject into (context, name). A subject without a context prefix is in `context`."""
    if not subject.startswith(":."):
        return context, subject
    context, _, name = subject[1:].partition(":")
    return context, name


def context_of(subject: str) -> str:
    return split(subject)[0]


def context_named(text: str) -> str:
    """The context that a path names, with or without its dot and colons."""
    return "." + text.strip(":").removeprefix(".")


def qualified(subject: str, context: str = DEFAULT) -> str:
    """Return the subject in the form in which it is stored: with the prefix of its context, which is normally left out
    for the default context."""
    context, name = split(subject, context)
    return name if context == DEFAULT and not name.startswith(":.") else f":{context}:{name}"


def has_prefix(subject: str, prefix: str) -> bool:
    """Whether the parameter `subjectPrefix` selects the subject."""
    context, name = split(subject)
    wanted, start = (context, prefix[3:]) if prefix.startswith(ANY_CONTEXT) else split(prefix)
    return context == wanted and name.startswith(start)


def check_name(subject: str) -> None:
    """Raises `RegistryError` unless something can be stored under this subject."""
    if CONTROL.search(subject) or len(subject) > SUBJECT_CHARS_MAX or split(subject)[1] in ("__GLOBAL", "__EMPTY"):
        why = f"it is reserved, has a control character, or is longer than {SUBJECT_CHARS_MAX} characters"
        raise RegistryError(
            Code.BAD_SUBJECT, f"The specified subject {brief(repr(subject))} is not a valid name: {why}"
        )
