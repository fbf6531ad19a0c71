"""This module finds out whether a path exists, and what it is.

The methods of `pathlib` and the functions of `os.path` return False for every error. A file in a folder that may not be
entered then counts as absent, and a node starts without its settings. So `io/` uses none of them.

Invariant: only ENOENT and ENOTDIR mean absent. Every other error is raised as an OSError that names the path.
"""

import os
import stat

type AnyPath = str | os.PathLike[str]


def exists(path: AnyPath, *, follow_symlinks: bool = True) -> bool:
    return _mode(path, follow_symlinks) is not None


def is_file(path: AnyPath) -> bool:
    return stat.S_ISREG(_mode(path) or 0)


def is_dir(path: AnyPath) -> bool:
    return stat.S_ISDIR(_mode(path) or 0)


def names_in(folder: AnyPath) -> list[str]:
    """Return the sorted names in a folder, or none if it is absent. `glob` would also hide an unreadable folder."""
    return sorted(os.listdir(folder)) if is_dir(folder) else []


def is_visible(path: AnyPath) -> bool:
    """Return whether this process can see something at the path. This never raises, so it is only for guesses, such as
    whether an argument is a path, and for features of the system that have a fallback."""
    return os.path.exists(path)


def _mode(path: AnyPath, follow_symlinks: bool = True) -> int | None:
    try:
        return os.stat(path, follow_symlinks=follow_symlinks).st_mode
    except FileNotFoundError, NotADirectoryError, ValueError:  # No file has a name with a null character.
        return None
