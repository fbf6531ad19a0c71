"""The modes of the files and directories that Odradek creates to hold data.

Invariant: other users get no rights on what is new. The umask decides the rights of the group, and what exists keeps
its mode.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from odradek.io.base.file_calls import file_calls

OTHER_USERS = 0o007
FILE_MODE = 0o660
DIRECTORY_MODE = 0o770


def private_opener(path: str, flags: int) -> int:
    """An `opener` for the built-in `open`."""
    return file_calls.open(path, flags, FILE_MODE)


@contextmanager
def private_umask() -> Iterator[None]:
    """Make all that this process creates during the block private, also what libraries such as DuckDB write."""
    before = os.umask(0o077)  # The umask cannot be read without setting it.
    os.umask(before | OTHER_USERS)
    try:
        yield
    finally:
        os.umask(before)
