"""Regular expressions from clients, matched in time that is linear in the text (KIP-1152).

Knows: alternatives, groups and repetitions; `re` matches single characters.  Does not know: what is matched.
Invariant: the work for one pattern is bounded.  `re` alone could take hours for a short pattern, and stop the node.
"""

import re
from typing import Final

from odradek.core.errors import ErrorCode, Refused

CHARS_MAX: Final = 1_000
DEPTH_MAX: Final = 20
WORK_MAX: Final = 200_000

_TOKEN: Final = re.compile(r"\[\^?\]?(?:\\.|[^\]\\])*\]|\\x[0-9a-fA-F]{2}|\\.|\(\?:|(?:[*+?]|\{\d+,?\d*\})\??|.", re.S)
_COUNTED: Final = re.compile(r"\{(\d+)(,?)(\d*)\}")
_UNSUPPORTED: Final = re.compile(r"\\[bBAZz]|\[.*?(?:\[|--|&&|~~|\|\|)", re.S)
_REPEATS: Final = {"*": (0, None), "+": (1, None), "?": (0, 1)}
_MATCHED: Final = 0

Choice = list[list[tuple["Choice | str", int, int | None]]]
"""Alternatives, each a sequence of parts with the least and the most repetitions."""


class IdPattern:
    """An automaton (Thompson's construction) that remembers its steps.  The constructor and `matches` raise
    `Refused(INVALID_REGULAR_EXPRESSION)`."""

    __slots__ = ("_flags", "_start", "_states", "_steps", "_work")

    def __init__(self, text: str) -> None:
        if len(text) > CHARS_MAX:
            raise _invalid()
        self._flags = re.ASCII | (re.IGNORECASE if text.startswith("(?i)") else re.NOFLAG)
        self._work = 0
        self._states: list[tuple[re.Pattern[str] | str, list[int]]] = [("", [])]
        """What a state takes: a character, the border "^" or "$", or nothing.  And the states after it."""
        self._steps: dict[tuple[frozenset[int], str], frozenset[int]] = {}
        tokens = _TOKEN.findall(text.removeprefix("(?i)"))[::-1]
        choice = _parse(tokens, 0)
        if tokens:
            raise _invalid()
        self._start = self._reach([self._build(choice, _MATCHED)], "^")

    def matches(self, text: str) -> bool:
        """Whether the whole of a text matches, which is not empty."""
        states, steps = self._start, self._steps
        for char in (*text, ""):
            if (states, char) not in steps:
                steps[states, char] = self._step(states, char)
            states = steps[states, char]
        return _MATCHED in states

    def _step(self, states: frozenset[int], char: str) -> frozenset[int]:
        if not char:
            return self._reach(sorted(states), "$")
        self._spend(1 + len(states))
        rows = [self._states[state] for state in sorted(states)]
        return self._reach([after[0] for takes, after in rows if not isinstance(takes, str) and takes.match(char)], "")

    def _reach(self, todo: list[int], border: str) -> frozenset[int]:
        found: set[int] = set()
        while todo:
            self._spend(1)
            state = todo.pop()
            takes, after = self._states[state]
            if state not in found and takes in ("", border):
                todo += after
            found.add(state)
        return frozenset(found)

    def _build(self, part: Choice | str, then: int) -> int:
        """The state that takes `part` and continues with `then`."""
        if isinstance(part, str):
            try:
                return self._state(part if part in ("^", "$") else re.compile(part, self._flags), [then])
            except re.error:
                raise _invalid() from None
        starts = []
        for sequence in part:
            self._spend(1 + len(sequence))
            at = then
            for inner, least, most in reversed(sequence):
                if most is None:
                    at = self._state("", [at])
                    self._states[at][1].append(self._build(inner, at))
                for _ in range(least, most or 0):
                    at = self._state("", [at, self._build(inner, at)])
                for _ in range(least):
                    at = self._build(inner, at)
            starts.append(at)
        return self._state("", starts)

    def _state(self, takes: re.Pattern[str] | str, after: list[int]) -> int:
        self._spend(10)
        self._states.append((takes, after))
        return len(self._states) - 1

    def _spend(self, work: int) -> None:
        self._work += work
        if self._work > WORK_MAX:
            raise _invalid()


def _parse(tokens: list[str], depth: int) -> Choice:
    """Take tokens from the end of the list, up to a closing bracket."""
    choice: Choice = [[]]
    while tokens and tokens[-1] != ")":
        token = tokens.pop()
        part: Choice | str = token
        if token == "|":
            choice.append([])
            continue
        if depth > DEPTH_MAX or _UNSUPPORTED.match(token) or _repeats(token):
            raise _invalid()
        if token[0] == "(":
            part = _parse(tokens, depth + 1)
            if not tokens:
                raise _invalid()
            tokens.pop()
        repeats = _repeats(tokens[-1]) if tokens else None
        if repeats is not None:
            tokens.pop()
        choice[-1].append((part, *(repeats or (1, 1))))
    return choice


def _repeats(token: str) -> tuple[int, int | None] | None:
    counted = _COUNTED.match(token)
    if counted is None:
        return _REPEATS.get(token[0])
    least, comma, most = counted.groups()
    if most and int(most) < int(least):
        raise _invalid()
    return int(least), (None if comma and not most else int(most or least))


def _invalid() -> Refused:
    return Refused(ErrorCode.INVALID_REGULAR_EXPRESSION)
