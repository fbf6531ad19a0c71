"""This module decides which names an entry under `exclude` in a scope protects.

An exclusion is a whole name, in which `*` stands for any text. But the rest of a scope has prefixes, and Kafka's tools
take regular expressions, so its author may have meant something else. A wrong guess would let a prune delete what the
author wanted to keep. So an exclusion protects what any of its readings matches.
"""

import re
from contextlib import suppress
from enum import Enum
from fnmatch import fnmatchcase
from typing import NamedTuple

REGEX_SYNTAX = re.compile(r"\.\*|[\\^$|+?(\[{]")
"""A dot alone does not suggest a regular expression, because many names have one."""
SEPARATORS = (".", "-", "_")


class Reading(Enum):
    """A way to understand an exclusion. All but `WHOLE_NAME` cause a warning."""

    WHOLE_NAME = "a whole name"
    PREFIX = "a prefix"
    SHELL_PATTERN = "a shell pattern"
    REGEX = "a regular expression"
    PRINCIPAL = "a principal"


class Exclusion(NamedTuple):
    """An entry under `exclude`, for a kind of names such as "topics"."""

    kind: str
    pattern: str

    def reading_for(self, name: str) -> Reading | None:
        """Return the first reading in which the pattern matches the name, or None if there is none."""
        only_stars = re.sub(r"[?\[]", r"[\g<0>]", self.pattern)
        if fnmatchcase(name, only_stars):
            return Reading.WHOLE_NAME
        may_be_prefix = "*" not in self.pattern or self.pattern.endswith(SEPARATORS)
        if may_be_prefix and fnmatchcase(name, f"{only_stars}*"):
            return Reading.PREFIX
        if fnmatchcase(name, self.pattern):
            return Reading.SHELL_PATTERN
        if REGEX_SYNTAX.search(self.pattern):
            is_anchored = self.pattern.startswith("^") or self.pattern.endswith("$")
            with suppress(re.error, OverflowError):
                if re.search(self.pattern, name) if is_anchored else re.fullmatch(self.pattern, name):
                    return Reading.REGEX
        is_principal = self.kind == "users" and self.pattern.startswith("User:")
        if is_principal and self._replace(pattern=self.pattern.removeprefix("User:")).reading_for(name):
            return Reading.PRINCIPAL
        return None
