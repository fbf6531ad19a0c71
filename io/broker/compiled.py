"""This module imports the extension modules that `odradek compile` wrote into a directory, instead of their sources.

Invariant: a build is used only with the sources and the kind of interpreter that it was made from, because compiled
code also contains constants and field positions of other modules.
"""

import os
import sys
from importlib.machinery import EXTENSION_SUFFIXES, ModuleSpec
from importlib.util import spec_from_file_location
from pathlib import Path
from types import ModuleType
from typing import Final
from zlib import crc32

from odradek.core.records import INTERPRETED
from odradek.io.base.paths import is_visible
from odradek.io.base.system_support import UNIX

_MODULES_BY_PACKAGE: Final = {
    "core": "node types",
    "core.base": "machine timers traffic work",
    "core.cluster": "controllers inter_broker links",
    "core.connections": "backlog fetch_positions fetch_sessions served session",
    "core.kernel": "broker",
    "core.log": "store",
    "core.log.commit": "commit fullness watermarks",
    "core.log.journal": "journal recorder rounds",
    "core.log.partition": "checked following log reader",
    "core.log.producers": "producer_table producer_txns producers",
    "core.log.segments": "epochs index segment window",
    "core.records": "batch thin validate",
    "core.replica": (
        "context fetch_session_handler fetcher fetchers follower followers leader progress replicas topic view"
    ),
    "core.requests": "dispatch forward node_traffic sub_requests",
    "core.requests.fetch": "consumer_tail follower_tail general handler replica_view sessionless tail views",
    "core.requests.produce": "fast general runs",
    "core.wire": "frames full_fetch plain_fetch primitives produce_form",
    "io.broker": "driver",
    "io.broker.network": "inbox net outbox",
    "io.broker.storage": "disk files",
}
MODULES: Final = tuple(f"{package}.{name}" for package, names in _MODULES_BY_PACKAGE.items() for name in names.split())
"""The modules that are compiled: those through which a record passes from its producer to the replicas and a consumer,
and those with subclasses of their classes.  A class and its base must both be compiled, or neither: mypyc refuses an
interpreted subclass, and corrupts memory in a subclass of an interpreted exception.

Compiled code checks annotations at run time.  `README.md` in this folder says what that demands of these modules."""

ROOT: Final = Path(__file__).parents[2]
PREBUILT: Final = Path(__file__).with_name("prebuilt")
"""The directory of the installation's own build. A release wheel brings it along, and a plain `odradek compile` writes
it. It lies within the package, so only those who may change Odradek's code can change the build."""

MANIFEST: Final = "odradek-compiled.txt"
"""The file that describes a build. It has the fingerprint of the sources, then a line with the name and the file of
each module."""


class UnusableBuild(Exception):
    """The compiled modules cannot be used; the message says why."""


class BuildFinder:
    """A `BuildFinder` is the entry of `sys.meta_path` that finds the compiled modules."""

    def __init__(self, files: dict[str, Path]) -> None:
        self.files = files

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        return spec_from_file_location(name, self.files[name]) if name in self.files else None

    def install(self) -> None:
        """Import from this build from now on.  Raises `UnusableBuild` if this process has imported the source of one of
        its modules, because compiled code would reject the objects of that module."""
        for name in self.files:
            if name in sys.modules and not is_compiled(sys.modules[name]):
                raise UnusableBuild(f"{name} was imported before the build was chosen")
        sys.meta_path.insert(0, self)


def is_compiled(module: ModuleType) -> bool:
    """Return whether an imported module is an extension module."""
    return str(module.__file__).endswith(EXTENSION_SUFFIXES[0])


def use(directory: str) -> None:
    """Import from the build in `directory` from now on. Call this before any of `MODULES` is imported. Raises
    `UnusableBuild`."""
    _finder(directory).install()


def chosen_build() -> BuildFinder | None:
    """Return the finder for the build that `odradek serve` uses: the one that ODRADEK_COMPILED names, or else the
    installation's own.  Raises `UnusableBuild` only for the former: after an upgrade, a node runs interpreted."""
    if INTERPRETED:
        return None
    if directory := os.environ.get("ODRADEK_COMPILED"):
        return _finder(directory)
    return own_build()


def own_build() -> BuildFinder | None:
    """Return the finder for the installation's own build, if it has one that fits its sources and this Python."""
    try:
        return _finder(str(PREBUILT))
    except UnusableBuild:
        return None


def could_be_used() -> bool:
    """Whether the node of this process runs interpreted, although the user has not demanded that, and `odradek
    compile` works on this system."""
    return UNIX and not INTERPRETED and not any(isinstance(finder, BuildFinder) for finder in sys.meta_path)


def why_unused() -> str:
    """Return why the installation's own build cannot be used, with the remedy. The result is empty if it can, or if
    there is none."""
    try:
        if is_visible(PREBUILT / MANIFEST):
            _finder(str(PREBUILT))
    except UnusableBuild as error:
        return f"{error}: run odradek compile"
    return ""


def _finder(directory: str) -> BuildFinder:
    home = Path(directory).absolute()
    try:
        made_from, *lines = (home / MANIFEST).read_text("ascii").splitlines()
        files = {name: home / file for name, file in map(str.split, lines)}
    except OSError, ValueError:
        raise UnusableBuild(f"{directory} has no readable {MANIFEST}") from None
    if made_from != fingerprint(ROOT):
        raise UnusableBuild(f"{directory} was compiled for another version of Odradek or of Python")
    if not files or not all(is_visible(file) for file in files.values()):
        raise UnusableBuild(f"files are missing in {directory}")
    return BuildFinder(files)


def sources(root: Path) -> list[Path]:
    """All files that a build may depend on."""
    files = [*root.glob("core/**/*.py"), *root.glob("io/**/*.py")]
    return sorted((file for file in files if PREBUILT.name not in file.relative_to(root).parts), key=str)


def fingerprint(root: Path) -> str:
    """Return a checksum of the interpreter's binary interface, and of the packages that `MODULES` can import.  Each
    start of a node computes it, so it avoids `pathlib`, which is much slower."""
    checksum = crc32(EXTENSION_SUFFIXES[0].encode())
    for package in ("core", "io/base", "io/broker"):
        files = []
        for folder, subfolders, names in os.walk(root / package):
            subfolders[:] = [name for name in subfolders if name not in ("__pycache__", PREBUILT.name)]
            files += [f"{folder}/{name}" for name in names if name.endswith(".py")]
        for file in sorted(files):
            with open(file, "rb", buffering=0) as source:
                checksum = crc32(source.readall(), checksum)
    return f"{checksum:08x}"
