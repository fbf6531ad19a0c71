"""This script runs a node that counts some of its work: `python counted_node.py DIRECTORY serve …`.

It counts the calls of `Node.step`, and the Produce requests of which the general path has served all or a part. The two
counts are in a file of that directory, whose name is the id of the process. The file is mapped into memory, so counting
takes no system call. The request path is interpreted, because a method of a compiled class cannot be replaced.
"""

import mmap
import os
import sys
from pathlib import Path

from odradek.core.effects import Effect
from odradek.core.events import Event
from odradek.core.node import Node
from odradek.core.requests.produce.general import ProduceTask
from odradek.core.types import Now
from odradek.io.main import main


def count_work(path: Path) -> None:
    path.write_bytes(bytes(16))
    with open(path, "r+b") as file:
        counter = memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")
    step, begin_task = Node.step, ProduceTask.__init__

    def counted_step(node: Node, event: Event, now: Now) -> list[Effect]:
        counter[0] += 1
        return step(node, event, now)

    def counted_task(task: ProduceTask, *arguments: object) -> None:
        counter[1] += 1
        begin_task(task, *arguments)

    Node.step = counted_step
    ProduceTask.__init__ = counted_task


if __name__ == "__main__":
    count_work(Path(sys.argv[1], str(os.getpid())))
    sys.exit(main(sys.argv[2:]))  # With explicit arguments, `main` loads no compiled request path.
