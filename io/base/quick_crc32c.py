"""This module makes the function `crc32c` importable without running the `__init__` of its package.

Since crc32c 2.9, that `__init__` looks up the package's own version with `importlib.metadata`, which imports `email`,
`zipfile` and more. A node needs none of these, and they take 2 MB of its memory and 4 % of its start. So the command
`odradek` calls `preload` before it imports the core.

Invariant: the package behaves as usual. The first use of any other of its names runs its `__init__`, and a release
with another layout is imported in the ordinary way.
"""

import sys
from importlib import import_module
from importlib.util import find_spec, module_from_spec

PACKAGE = "crc32c"
EXTENSION = "crc32c._crc32c"


def preload() -> None:
    """Let `from crc32c import crc32c` succeed without the package's `__init__`, unless that has run already."""
    spec = None if PACKAGE in sys.modules else find_spec(PACKAGE)
    if spec is None or spec.loader is None:
        return
    loader, package = spec.loader, module_from_spec(spec)

    def load_the_rest(name: str) -> object:
        del vars(package)["__getattr__"]
        loader.exec_module(package)
        return getattr(package, name)

    sys.modules[PACKAGE] = package
    try:
        vars(package)["crc32c"] = import_module(EXTENSION).crc32c
    except ImportError, AttributeError:
        del sys.modules[PACKAGE]
    else:
        vars(package)["__getattr__"] = load_the_rest
