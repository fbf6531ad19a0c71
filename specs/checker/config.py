"""This module parses configuration files (.cfg) in TLC's format.

It has two extensions, which TLC reads as comments. With `\\* expect: Name`, the check must find a violation of Name.
With `\\* witness: Name ...`, it must reach a state or a step that satisfies each of these names.

Invariant: unknown input is rejected with its line number, and nothing is skipped silently.
"""

import re
from collections.abc import Collection
from pathlib import Path
from typing import Final

from attrs import define, evolve, field

from odradek.specs.tla.scope import Override
from odradek.specs.tla.syntax import SpecError
from odradek.specs.tla.values import FALSE, TRUE, ModelValue, Value

TOKEN: Final = re.compile(r'\s*("(?:[^"\\]|\\.)*"|<-|<<|>>|[={},\[\]()]|-?\d+|[A-Za-z_]\w*(?:![A-Za-z_]\w*)*)')
COMMENT: Final = re.compile(r"\\\*[^\n]*|\(\*.*?\*\)", re.DOTALL)
EXPECT: Final = re.compile(r"\\\*\s*expect:\s*(\w+)")
WITNESS: Final = re.compile(r"\\\*\s*witness:(.*)")

SECTIONS: Final = {
    **dict.fromkeys(("CONSTANT", "CONSTANTS"), "constants"),
    **dict.fromkeys(("INVARIANT", "INVARIANTS"), "invariants"),
    **dict.fromkeys(("PROPERTY", "PROPERTIES"), "properties"),
    **dict.fromkeys(("CONSTRAINT", "CONSTRAINTS"), "constraints"),
    **dict.fromkeys(("ACTION_CONSTRAINT", "ACTION_CONSTRAINTS"), "action_constraints"),
    "SPECIFICATION": "specification",
    "INIT": "init",
    "NEXT": "next",
    "SYMMETRY": "symmetry",
    "VIEW": "view",
    "CHECK_DEADLOCK": "deadlock",
    "ALIAS": "alias",
    "POSTCONDITION": "postcondition",
}


@define
class Config:
    """A configuration says what to check in a module."""

    constants: dict[str, Value | Override] = field(factory=dict)
    """The value of each constant, or the definition that replaces it."""
    specification: str | None = None
    init: str | None = None
    next: str | None = None
    invariants: list[str] = field(factory=list)
    properties: list[str] = field(factory=list)
    constraints: list[str] = field(factory=list)
    action_constraints: list[str] = field(factory=list)
    symmetry: str | None = None
    view: str | None = None
    deadlock: bool = True
    expect: str | None = None
    """The invariant or property whose violation must be found, or "deadlock"."""
    witnesses: list[str] = field(factory=list, eq=False)
    """The predicates of states or steps that the search must reach. They show that the invariants do not hold merely
    because the bounds exclude what the configuration is about."""

    alias: str | None = None
    postcondition: str | None = None
    """Like `alias`, this is parsed but used only by TLC."""


def read_config(path: Path) -> Config:
    return parse_config(path.read_text("utf-8"), str(path))


def variants(path: Path) -> list[Path]:
    """Return the .cfg files of the module X.tla other than X.cfg: X_*.cfg beside it, and those in the folder X."""
    return sorted([*path.parent.glob(f"{path.stem}_*.cfg"), *path.parent.glob(f"{path.stem}/*.cfg")])


def config_with_all_rules(path: Path, without: Collection[str] = ()) -> Config:
    """Return the configuration X.cfg of the module X.tla, with every invariant and property that any configuration of
    that module names, except those in `without`."""
    config = read_config(path.with_suffix(".cfg"))
    configs = [config, *map(read_config, variants(path))]
    invariants = dict.fromkeys(name for named in configs for name in named.invariants if name not in without)
    properties = dict.fromkeys(name for named in configs for name in named.properties if name not in without)
    return evolve(config, invariants=list(invariants), properties=list(properties))


def parse_config(text: str, file: str = "<configuration>") -> Config:
    """Parse the text of a configuration. Raises SpecError, which names the line of the mistake."""
    config = Reader(text, file).read()
    expected = EXPECT.search(text)
    if expected is not None:
        config.expect = expected[1]
    config.witnesses = [name for line in WITNESS.findall(text) for name in line.replace(",", " ").split()]
    return config


class Token(str):
    """A word of the file, with its line."""

    __slots__ = ("line",)
    line: int


class Reader:
    """A reader splits the text of a configuration into tokens, and parses them."""

    def __init__(self, text: str, file: str) -> None:
        self.file = file
        self.tokens = self.split(text)
        self.at = 0

    def split(self, text: str) -> list[Token]:
        # Comments become as many line ends as they had, so that the lines of what follows stay true.
        text = COMMENT.sub(lambda found: "\n" * found[0].count("\n"), text)
        tokens: list[Token] = []
        position = 0
        while text[position:].strip():
            found = TOKEN.match(text, position)
            line = text.count("\n", 0, position + len(text[position:]) - len(text[position:].lstrip())) + 1
            if found is None:
                raise SpecError(f"{self.file}:{line}", f"cannot be read: {text[position:].strip()[:30]!r}")
            token = Token(found[1])
            token.line = line
            tokens.append(token)
            position = found.end()
        return tokens

    def peek(self, ahead: int = 0) -> str:
        return self.tokens[self.at + ahead] if self.at + ahead < len(self.tokens) else ""

    def take(self, wanted: str | None = None) -> str:
        token = self.peek()
        if not token or (wanted is not None and token != wanted):
            line = self.tokens[min(self.at, len(self.tokens) - 1)].line if self.tokens else 1
            raise SpecError(f"{self.file}:{line}", f"expected {wanted or 'more'}, found {token or 'the end'}")
        self.at += 1
        return token

    def read(self) -> Config:
        config = Config()
        while self.at < len(self.tokens):
            line = self.tokens[self.at].line
            word = self.take()
            section = SECTIONS.get(word)
            if section is None:
                raise SpecError(f"{self.file}:{line}", f"unknown section {word}; known: {', '.join(SECTIONS)}")
            if section == "constants":
                self.constants(config)
            elif section in ("invariants", "properties", "constraints", "action_constraints"):
                getattr(config, section).extend(self.names())
            elif section == "deadlock":
                config.deadlock = self.take() == "TRUE"
            else:
                setattr(config, section, str(self.take()))
        return config

    def names(self) -> list[str]:
        section_names: list[str] = []
        while self.peek() and self.peek() not in SECTIONS:
            if self.peek() == ",":
                self.take()
            section_names.append(str(self.take()))
        return section_names

    def constants(self, config: Config) -> None:
        while self.peek() and self.peek() not in SECTIONS:
            name = str(self.take())
            if self.peek() == "<-":
                self.take()
                config.constants[name] = Override(str(self.take()))
            else:
                self.take("=")
                config.constants[name] = self.value()

    def value(self) -> Value:
        token = self.take()
        if token == "{":
            return frozenset(self.values("}"))
        if token == "<<":
            return tuple(self.values(">>"))
        if token.startswith('"'):
            return str(token[1:-1])
        if token in ("TRUE", "FALSE"):
            return TRUE if token == "TRUE" else FALSE
        if token.lstrip("-").isdigit():
            return int(token)
        if not token[0].isalpha() and token[0] != "_":
            raise SpecError(self.file, f"{token} is not a value")
        return ModelValue(str(token))

    def values(self, end: str) -> list[Value]:
        elements: list[Value] = []
        while self.peek() != end:
            if elements:
                self.take(",")
            elements.append(self.value())
        self.take(end)
        return elements
