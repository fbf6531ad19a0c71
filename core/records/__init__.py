"""This package parses, checks and builds record batches.  Importing it selects the compiled or the interpreted kernel.

The kernel is `fields.py`.  An installation compiles it into a folder whose name contains a checksum of its sources, and
this module puts the folder for the present sources first on the package's search path.  If there is no such folder, or
it has no build for this version of Python, the source is imported.  So a stale build never hides a changed source.

This is the only file of the core that reads files or the environment.  Both kernels give the same results, so the
choice does not change what a node does.
"""

import os
from zlib import crc32


def build_folder(package_folder: str) -> str:
    """Return the name of the folder for a build of the kernel whose sources are in `package_folder`."""
    checksum = 0
    for name in ("fields.py", "fields.pxd"):
        with open(os.path.join(package_folder, name), "rb") as source:
            checksum = crc32(source.read(), checksum)
    return f"compiled_{checksum:08x}"


INTERPRETED = os.environ.get("ODRADEK_INTERPRETED", "") not in ("", "0")
"""Whether the user has turned off the compiled code of this installation."""

if not INTERPRETED and os.path.exists(os.path.join(__path__[0], "fields.pxd")):
    __path__.insert(0, os.path.join(__path__[0], build_folder(__path__[0])))
