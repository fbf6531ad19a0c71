"""This module rules out, without parsing it, that a stored text is another spelling of a given schema.

A subject may have a thousand versions, and parsing each takes milliseconds. But a new version nearly always has a word
that the earlier ones lack, such as the name of its new field.

Invariant: a text that is ruled out has another identity than the schema (see `Parsed.required_words`).
"""

import re
from collections.abc import Set

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.source import Imports

WORD = re.compile(r"\w+", re.ASCII)


def words_in(text: str) -> set[str]:
    """Return the runs of ASCII letters, digits and underscores in a text."""
    spend(len(text) // 50)
    return set(WORD.findall(text))


class WordFilter:
    """A test of many texts for the words that every spelling of one schema has."""

    def __init__(self, required_words: Set[str]) -> None:
        self._required_words = required_words
        self._last_missing = ""
        """A word that the last rejected text lacked. Other versions of its subject probably lack it too."""

    def admits(self, text: str, imports: Imports) -> bool:
        """Whether this text, with the schemas that it imports, may be a spelling of the schema."""
        texts = [text, *(imported for _, imported in imports)]
        spend(sum(map(len, texts)) // 1000)
        if "{" not in text or any("\\u" in part for part in texts):
            return True  # A descriptor in base64 hides its words, and so may an escape of JSON.
        if not any(self._last_missing in part for part in texts):
            return False
        missing = self._required_words - set().union(*map(words_in, texts))
        if missing:
            self._last_missing = max(sorted(missing), key=len)
        return not missing
