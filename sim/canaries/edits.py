"""This module runs another module with changed source, in this process, by replacing the code objects of its functions.

Functions keep their identity, so tables and imports that refer to them see the change. Code that runs only while a
module is imported cannot be changed in this way.

Invariant: no file is written, and `edited` restores every function.
"""

import importlib
import inspect
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import NamedTuple

from odradek.sim.build import NEEDS_SOURCE, is_compiled


class Edit(NamedTuple):
    """This is a change of a module's source: it replaces `old`, which must occur exactly once, with `new`."""

    module: str
    old: str
    new: str

    def source(self, text: str = "") -> str:
        """Return the changed source of the module, or change `text`, which is that source after other edits. Raises
        ValueError unless `old` occurs exactly once."""
        text = text or source_of(self.module)
        if text.count(self.old) != 1:
            raise ValueError(f"{self.module} has {self.old!r} {text.count(self.old)} times, not once")
        return text.replace(self.old, self.new)


def source_of(name: str) -> str:
    """The source of a module."""
    assert not is_compiled(), NEEDS_SOURCE
    return Path(inspect.getfile(importlib.import_module(name))).read_text(encoding="utf-8")


@contextmanager
def edited(name: str, source: str) -> Iterator[None]:
    """Let the functions of a module run this source for the duration of the block."""
    module = importlib.import_module(name)
    file = inspect.getfile(module)
    old = _original_codes(name, file)
    new = list(_codes(compile(source, file, "exec")))
    if [code.co_qualname for code in old] != [code.co_qualname for code in new]:
        raise ValueError(f"the change adds or removes a function of {name}")
    # A property and its setter have the same name.
    codes = {(was.co_qualname, was.co_firstlineno): now for was, now in zip(old, new, strict=True)}
    before = {function: function.__code__ for function in _functions(module) if function.__code__.co_filename == file}
    try:
        for function, code in before.items():
            function.__code__ = codes.get((code.co_qualname, code.co_firstlineno), code)
        yield
    finally:
        for function, code in before.items():
            function.__code__ = code


@cache
def _original_codes(name: str, file: str) -> list[CodeType]:
    return list(_codes(compile(source_of(name), file, "exec")))


def _codes(outer: CodeType) -> Iterator[CodeType]:
    """Yield the code objects of a module's functions and methods. Nested functions are not yielded, because they are
    replaced with their enclosing function."""
    for code in outer.co_consts:
        if not isinstance(code, CodeType):
            continue
        is_class = not code.co_flags & inspect.CO_OPTIMIZED
        if is_class or code.co_name.startswith("<generic parameters"):  # Such a scope wraps a generic definition.
            yield from _codes(code)
        elif not code.co_name.startswith("<"):
            yield code


def _functions(owner: ModuleType | type) -> Iterator[FunctionType]:
    for value in list(vars(owner).values()):
        if isinstance(value, type):
            if isinstance(owner, ModuleType) and value.__module__ == owner.__name__:
                yield from _functions(value)
            continue
        for candidate in (value.fget, value.fset) if isinstance(value, property) else (value,):
            inner = getattr(candidate, "__wrapped__", None) or getattr(candidate, "func", candidate)
            if isinstance(inner, FunctionType):
                yield inner
