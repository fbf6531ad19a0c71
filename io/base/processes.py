"""This module selects `processes`: the operations on processes and their pipes that differ between Unix and Windows.

`processes_unix.py` documents each of them.
"""

import sys

if sys.platform == "win32":
    from odradek.io.base.windows import processes
else:
    from odradek.io.base import processes_unix as processes

__all__ = ["processes"]
