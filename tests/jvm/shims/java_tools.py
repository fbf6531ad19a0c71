"""Kafka's own tools, all in one JVM (`Tools.java`)."""

import select
import subprocess
from base64 import b64decode, b64encode
from pathlib import Path
from typing import NamedTuple

from odradek.io.shims.tools import CLASSES
from tests.support.apache_kafka import TOOL_TIMEOUT_S
from tests.support.jvm import compiled, java

PACKAGES = {
    "ConsoleConsumer": "consumer.",
    "ConsoleShareConsumer": "consumer.",
    "ConsumerGroupCommand": "consumer.group.",
    "ReassignPartitionsCommand": "reassign.",
    "ShareGroupCommand": "consumer.group.",
    "StreamsGroupCommand": "streams.",
}
CLASS_OF = {
    tool.removeprefix("kafka-"): PACKAGES.get(name, "") + name
    for name, tool in CLASSES.items()
    if name not in ("Kafka", "StorageTool")
}


class Ran(NamedTuple):
    code: int
    out: str
    err: str


class JavaTools:
    """A tool that ends the JVM costs a new one."""

    def __init__(self):
        self._command = java(compiled(Path(__file__).with_name("Tools.java")), "Tools", flags=("-Dlog4j2.level=OFF",))
        self._process = None

    def run(self, tool, arguments, stdin=""):
        if self._process is None:
            self._process = subprocess.Popen(self._command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        fields = (CLASS_OF[tool], stdin, *arguments)
        self._process.stdin.write(b",".join(b64encode(field.encode()) for field in fields) + b"\n")
        self._process.stdin.flush()
        if not select.select([self._process.stdout], [], [], TOOL_TIMEOUT_S)[0]:
            self.close()
            raise TimeoutError(f"{tool} {arguments}")
        code, *texts = self._process.stdout.readline().split(b",")
        if code == b"ended":
            code = self._process.wait(TOOL_TIMEOUT_S)
            self.close()
        return Ran(int(code), *(b64decode(text).decode() for text in texts))

    def close(self):
        if self._process is not None:
            with self._process:
                self._process.kill()
            self._process = None
