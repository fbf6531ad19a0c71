"""This module keeps trio from importing the parts of itself that a node never uses, above all OpenSSL.

Python 3.15 defers the imports that a module lists in `__lazy_modules__` until their first use (PEP 810), and 3.14
ignores that list. trio has none, so a finder gives it one. The fork server does not use this, because its forks share
its memory anyway.

Invariant: a node uses no name from a deferred import, so no such import happens while it runs. An import could stall or
fail then.
"""

import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType
from typing import Final

UNUSED_IMPORTS: Final = {
    "trio": (
        *("trio._dtls", "trio._ssl", "trio._highlevel_ssl_helpers"),  # A listener with TLS uses `ssl` directly.
        *("trio._file_io", "trio._path", "trio._highlevel_serve_listeners"),
        *("trio._highlevel_open_tcp_listeners", "trio._highlevel_open_tcp_stream", "trio._highlevel_open_unix_stream"),
    ),
    "trio._socket": ("idna",),  # Only trio's own resolver needs it.
}
"""The `__lazy_modules__` that each of these modules gets."""


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        vars(module).setdefault("__lazy_modules__", UNUSED_IMPORTS[self.name])
        super().exec_module(module)


class _Finder:
    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name in UNUSED_IMPORTS else None
        if spec is None or type(spec.loader) is not SourceFileLoader:  # A frozen program has a loader of its own.
            return None
        spec.loader = _Loader(name, spec.loader.path)
        return spec


def defer_unused_imports() -> None:
    """Let the modules in `UNUSED_IMPORTS` get their lists when they are imported."""
    sys.meta_path.insert(0, _Finder())
