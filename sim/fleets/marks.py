"""This module finds the coverage marks in the source of the core: every `Note` that the core can emit.

A note is a mark if its text is a literal, or a constant of `core/base/notes.py`.
"""

import ast
from collections.abc import Mapping
from functools import cache
from pathlib import Path

from odradek import core
from odradek.core.base import notes


@cache
def marks() -> Mapping[str, str]:
    """Return the file of the core that emits each note, by the text of the note."""
    files: dict[str, str] = {}
    for folder in core.__path__:
        for path in sorted(Path(folder).rglob("*.py")):
            source = path.read_text(encoding="utf-8")
            if "note(" not in source.lower():
                continue
            for text in texts(ast.parse(source)):
                files.setdefault(text, path.relative_to(folder).as_posix())
    return files


def texts(tree: ast.AST) -> list[str]:
    """The constant first arguments of calls of `note`, `out.note` and `Note`."""
    found = []
    for node in ast.walk(tree):
        if not isinstance(node, ast.Call) or not node.args:
            continue
        name = node.func.attr if isinstance(node.func, ast.Attribute) else getattr(node.func, "id", "")
        if name in ("note", "Note"):
            found += constants(node.args[0])
    return found


def constants(node: ast.expr) -> list[str]:
    """The constant texts that an expression can have."""
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        return [node.value]
    if isinstance(node, ast.Name) and node.id.isupper() and hasattr(notes, node.id):
        return [getattr(notes, node.id)]
    if isinstance(node, ast.IfExp):
        return constants(node.body) + constants(node.orelse)
    return []
