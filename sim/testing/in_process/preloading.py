"""This module imports the libraries of a scenario's services once, in the search process, instead of in every run.

A scenario names a script or a module by a string, so nothing imports its libraries before the first life does. That can
take longer than the run itself. The strings of the scenario are therefore tried as scripts and modules, and the import
statements of those are followed, without running the application.

Invariant: what is imported depends only on the source, never on a seed, so every run begins from the same state.
"""

import ast
import importlib.util
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from importlib.machinery import PathFinder
from typing import Final

from odradek.sim.testing.in_process import imports
from odradek.sim.testing.in_process.programs import call_of

IMPORTED_LATE: Final = {
    "anyio": ("anyio._backends._asyncio",),
    "httpx": ("httpcore", "anyio._backends._asyncio"),
    "uvicorn": ("uvicorn.lifespan.on", "uvicorn.protocols.http.auto", "uvicorn.protocols.websockets.auto"),
}
"""The modules that a library imports only when it is first used."""


def preload(scenario: Callable[..., object]) -> None:
    """Import the libraries of the scripts and modules that the scenario's file, or an argument bound to it, names."""
    call = call_of(scenario)
    strings = list(_strings_in([call.arguments, list(call.keywords.values())]))
    file = getattr(sys.modules.get(call.function.__module__), "__file__", "")
    if not call.function.__module__.startswith("odradek."):
        strings += _strings_in([node.value for node in ast.walk(_parse(file)) if isinstance(node, ast.Constant)])
    folders = [os.getcwd(), *sys.path, *filter(os.path.isdir, strings)]
    visited = {file}
    for string in strings:
        for word in string.split() if "\n" not in string else ():
            if word in imports.RUNNERS:
                _import_library(word)
            elif word.endswith(".py"):
                for script in filter(os.path.isfile, (os.path.join(folder, word) for folder in folders)):
                    _follow_file(script, "", [os.path.dirname(script), *folders], visited)
            elif all(part.isidentifier() for part in word.partition(":")[0].split(".")):
                _follow_module(f"{word.partition(':')[0]}.__main__", folders, visited)
    for library, modules in IMPORTED_LATE.items():
        if library in sys.modules:
            for module in modules:
                _import_library(module)


def _strings_in(value: object) -> Iterator[str]:
    if isinstance(value, str | os.PathLike):
        yield os.fsdecode(value)
    elif isinstance(value, list | tuple):
        for item in value:
            yield from _strings_in(item)


def _follow_module(name: str, folders: list[str], visited: set[str]) -> bool:
    """Follow a module and its packages. Return whether it belongs to the application."""
    parts = name.split(".")
    path = folders
    for length, part in enumerate(parts, 1):
        spec = PathFinder.find_spec(part, path)
        if spec is None or not imports.is_application(spec) or (length == 1 and part in sys.stdlib_module_names):
            return length > 1
        is_package = spec.submodule_search_locations is not None
        if spec.origin is not None:
            _follow_file(spec.origin, ".".join(parts[: length if is_package else length - 1]), folders, visited)
        path = list(spec.submodule_search_locations or ())
    return True


def _follow_file(file: str, package: str, folders: list[str], visited: set[str]) -> None:
    if file in visited:
        return
    visited.add(file)
    for statement in _parse(file).body:
        if isinstance(statement, ast.Import):
            for alias in statement.names:
                if not _follow_module(alias.name, folders, visited):
                    _import_library(alias.name)
        elif isinstance(statement, ast.ImportFrom):
            parents = package.split(".")[: package.count(".") + 2 - statement.level] if statement.level else []
            module = ".".join(filter(None, (*parents, statement.module)))
            for alias in statement.names:
                if not _follow_module(f"{module}.{alias.name}", folders, visited):
                    _import_library(module, alias.name)


def _import_library(name: str, member: str = "") -> None:
    """Import a module in advance, unless it belongs to the application. Errors are ignored here: the service that
    imports the library meets them again, and the report of its run shows them."""
    with suppress(Exception):
        spec = importlib.util.find_spec(name.partition(".")[0])
        if spec is not None and not imports.is_application(spec):
            __import__(name, fromlist=[member] if member else [])


def _parse(file: str) -> ast.Module:
    try:
        with open(file, "rb") as source:
            return ast.parse(source.read())
    except OSError, SyntaxError, ValueError:
        return ast.Module([], [])
