"""This module imports the file of a verb only when the verb is used."""

from collections.abc import Callable
from importlib import import_module


def verb_in(module: str, verb: str) -> Callable[[list[str]], int]:
    """Return a function that imports `odradek.io.cli.<module>` when it is called, and runs that module's function
    `verb`."""

    def call(argv: list[str]) -> int:
        code: int = getattr(import_module(f"odradek.io.cli.{module}"), verb)(argv)
        return code

    return call
