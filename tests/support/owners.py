"""Layouts of files with several owners, for the rule that decides whether a file that a search has found is used.

The test libraries and `io/base/file_owners.py` each implement that rule. In every layout, `TESTER` works in the folder
`shared/project/test`, and all users may write to `shared`.
"""

import os
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.support.peers import unavailable

ROOT_USER, TESTER, AUTHOR, STRANGER = 0, 60_001, 60_002, 60_003
"""The users. `AUTHOR` owns the project, as the user of the host does when the tests run in a container."""

FILE = ".odradek-command"
OWN, SHARED = f"shared/project/{FILE}", f"shared/{FILE}"


class Layout(NamedTuple):
    files: Mapping[str, int]
    """The owner of each file. `LINK -> TARGET` is a symbolic link."""
    used: str | None
    ignored: str | None = None


LAYOUTS = {
    "a stranger's file in a shared folder": Layout({SHARED: STRANGER}, None, ignored=SHARED),
    "a stranger's file below the user's": Layout({SHARED: STRANGER, FILE: TESTER}, FILE, ignored=SHARED),
    "a stranger's repository": Layout({SHARED: STRANGER, "shared/.git": STRANGER}, None, ignored=SHARED),
    "a stranger's link to the user's file": Layout({"file": TESTER, f"{SHARED} -> file": STRANGER}, None, SHARED),
    "the user's link to a stranger's file": Layout({"file": STRANGER, f"{SHARED} -> file": TESTER}, None, SHARED),
    "a stranger's link to the user's repository": Layout(
        {"repository": TESTER, "shared/.git -> repository": STRANGER, SHARED: STRANGER}, None, ignored=SHARED
    ),
    "the project's file": Layout({OWN: AUTHOR, SHARED: STRANGER}, OWN),
    "the user's file": Layout({SHARED: TESTER}, SHARED),
    "root's file": Layout({SHARED: ROOT_USER}, SHARED),
    "the project's link to the user's file": Layout({"file": TESTER, f"{OWN} -> file": AUTHOR}, OWN),
    "a colleague's file in the repository": Layout({OWN: STRANGER, "shared/project/.git": AUTHOR}, OWN),
    "a colleague's file deep in the repository": Layout({OWN: STRANGER, ".git": TESTER}, OWN),
}


def give(path: Path, owner: int) -> None:
    """Change the owner of a file, or of a link itself. Skips the test unless it runs as root."""
    if os.geteuid() != ROOT_USER:
        unavailable("needs root, to give files to other users")
    os.lchown(path, owner, owner)


@contextmanager
def folder_for_all_users() -> Iterator[Path]:
    """Yield a temporary folder that other users can enter, unlike those of pytest."""
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        os.chmod(name, 0o755)
        yield Path(name)


@contextmanager
def built(layout: Layout, text: str = "") -> Iterator[tuple[Path, Path]]:
    """Yield the top of a layout, and the test's directory. Each file has this text."""
    with folder_for_all_users() as top:
        test_directory = top / "shared/project/test"
        test_directory.mkdir(parents=True)
        (top / "shared").chmod(0o777)
        give(test_directory.parent, AUTHOR)
        give(test_directory, AUTHOR)
        for entry, owner in layout.files.items():
            name, _, target = entry.partition(" -> ")
            if target:
                (top / name).symlink_to(top / target)
            else:
                (top / name).write_text(text)
            give(top / name, owner)
        yield top, test_directory
