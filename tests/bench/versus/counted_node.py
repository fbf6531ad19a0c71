"""This script runs a node that counts the calls of `Node.step`: `python counted_node.py DIRECTORY serve …`.

The count is in a file of that directory, whose name is the id of the process. The file is mapped into memory, so
counting takes no system call. The request path is interpreted, because a method of a compiled class cannot be replaced.
"""

import mmap
import os
import sys
from pathlib import Path

from odradek.core.effects import Effect
from odradek.core.events import Event
from odradek.core.node import Node
from odradek.core.types import Now
from odradek.io.main import main


def count_steps(path: Path) -> None:
    path.write_bytes(bytes(8))
    with open(path, "r+b") as file:
        counter = memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")
    step = Node.step

    def counted_step(node: Node, event: Event, now: Now) -> list[Effect]:
        counter[0] += 1
        return step(node, event, now)

    Node.step = counted_step


if __name__ == "__main__":
    count_steps(Path(sys.argv[1], str(os.getpid())))
    sys.exit(main(sys.argv[2:]))  # With explicit arguments, `main` loads no compiled request path.
