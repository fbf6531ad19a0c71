"""These tests check that the files of the source do not import each other in circles, so that each can be read alone.

An import inside a function counts like any other. Imports for types may form a circle, in the core only within one
folder.
"""

import ast
from collections.abc import Iterable, Iterator
from configparser import ConfigParser
from functools import cache
from graphlib import CycleError, TopologicalSorter
from pathlib import Path
from typing import NamedTuple

import pytest

ROOT = Path(__file__).parent.parent
SOURCE = ("core", "io", "sim", "specs")


class Import(NamedTuple):
    """One import of the module `imported` by the module `importer`."""

    importer: str
    imported: str
    is_for_types: bool


def imports_in(importer: str, node: ast.AST, is_for_types: bool = False) -> Iterator[Import]:
    """Yield the imports below a node. A name that is imported from a package may be a module, so it is yielded too."""
    if isinstance(node, ast.Import):
        yield from (Import(importer, alias.name, is_for_types) for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        assert not node.level, f"{importer} has a relative import"
        names = [str(node.module), *(f"{node.module}.{alias.name}" for alias in node.names)]
        yield from (Import(importer, name, is_for_types) for name in names)
    elif not isinstance(node, ast.expr):
        for_types = node.body if isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING" else []
        for child in ast.iter_child_nodes(node):
            yield from imports_in(importer, child, is_for_types or child in for_types)


def imports_among(sources: dict[str, str]) -> list[Import]:
    """Return the imports among some modules, whose source is given by their names. A package that imports one of
    its own modules does not thereby import itself."""
    found = (each for module, source in sources.items() for each in imports_in(module, ast.parse(source)))
    return [each for each in found if each.imported in sources and each.imported != each.importer]


@cache
def imports_of_the_source() -> list[Import]:
    files = sorted(file for folder in SOURCE for file in (ROOT / folder).rglob("*.py"))
    names = [".".join(("odradek", *file.relative_to(ROOT).with_suffix("").parts)) for file in files]
    modules = [name.removesuffix(".__init__") for name in names]
    return imports_among({module: file.read_text("utf-8") for module, file in zip(modules, files, strict=True)})


def imports_of_the_core() -> list[Import]:
    return [each for each in imports_of_the_source() if each.importer.startswith("odradek.core")]


def circle_at_run_time(imports: Iterable[Import]) -> list[str]:
    """Return the modules of one circle that code can follow; the list is empty if there is none."""
    order: TopologicalSorter[str] = TopologicalSorter()
    for each in imports:
        if not each.is_for_types:
            order.add(each.importer, each.imported)
    try:
        order.prepare()
    except CycleError as error:
        return error.args[1]
    return []


def circles_across_folders(imports: list[Import]) -> list[Import]:
    """Return the imports that leave their folder and from which some chain of imports leads back to their importer."""
    imported_by: dict[str, list[str]] = {}
    for each in imports:
        imported_by.setdefault(each.importer, []).append(each.imported)

    @cache
    def reached_from(start: str) -> set[str]:
        reached = {start}
        unvisited = [start]
        while unvisited:
            further = set(imported_by.get(unvisited.pop(), ())) - reached
            reached |= further
            unvisited += further
        return reached

    leaving = [each for each in imports if each.importer.rpartition(".")[0] != each.imported.rpartition(".")[0]]
    return [each for each in leaving if each.importer in reached_from(each.imported)]


def allowed_in_the_log() -> set[Import]:
    """Return the imports of types that the check of layers lets point upward."""
    contracts = ConfigParser()
    contracts.read(ROOT / ".importlinter")
    lines = contracts["importlinter:contract:log"]["ignored_imports"].strip().splitlines()
    return {Import(*line.split(" -> "), is_for_types=True) for line in lines}


def test_no_files_of_the_source_import_each_other_at_run_time():
    imports = imports_of_the_source()

    assert {each.importer.split(".")[1] for each in imports} == set(SOURCE)
    assert circle_at_run_time(imports) == []


def test_no_circle_of_types_spans_two_folders_except_through_the_two_allowed_imports():
    allowed = allowed_in_the_log()

    assert len(allowed) == 2
    assert allowed <= set(imports_of_the_core())
    assert circles_across_folders([each for each in imports_of_the_core() if each not in allowed]) == []


@pytest.mark.parametrize(
    ("second", "source", "is_run_time", "spans_folders"),
    [
        ("a.second", "from a.first import name", True, False),
        ("a.second", "def function():\n    from a import first", True, False),
        ("a.second", "if TYPE_CHECKING:\n    pass\nelse:\n    import a.first", True, False),
        ("a.second", "if TYPE_CHECKING:\n    from a.first import Name", False, False),
        ("b.second", "if TYPE_CHECKING:\n    from a.first import Name", False, True),
        ("b.second", "import json", False, False),
    ],
)
def test_a_circle_is_found_in_each_form_and_only_where_there_is_one(second, source, is_run_time, spans_folders):
    imports = imports_among({"a.first": f"import {second}", second: source})

    assert bool(circle_at_run_time(imports)) == is_run_time
    assert bool(circles_across_folders(imports)) == spans_folders
