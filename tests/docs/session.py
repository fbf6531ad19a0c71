"""This module runs commands as a reader would type them, in one bash with an empty directory and ports of its own.

The addresses and paths of the docs are replaced as the table shows.
Invariant: commands reach only the loopback ports of this session, and name no path outside of its directory.

| in the docs | here |
|---|---|
| a port from 8000 to 9999 after a colon, `--http` or `port` | that port plus `shift` |
| the host `nodeN` | 127.0.0.N |
| any other host with such a port, except `localhost` | 127.0.0.1 |
| `/var/lib/`, `/etc/`, `~` | directories of the session |
"""

import os
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path

PATIENCE_S = 300
SHIFTS = range(4000, 24000, 2000)
"""These keep all ports below those that the system gives to clients."""
USUAL_PORTS = (8080, 8081, *range(9091, 9104), 9308, 9404)

PORT = re.compile(r"(?:(?P<host>[\w.$-]*):|(?P<option>(?:--http|port) ))(?P<thousands>[89])(?=\d\d(?:\d\b|\$))")
UNSAFE = re.compile(
    r"(?m)(?:^|[;&|] *)(?:sudo|docker|kubectl|systemctl|useradd|ssh|scp|pkill|killall|mount)\b|\bpip install\b"
    r"|(?<![\w.~}/-])/(?:opt|usr|var|mnt|srv|home|root|tmp)/|://(?!localhost\b|127\.0\.0\.)[\w.:\[-]*"
)
"""What would change this machine, or reach another one."""


class Session:
    """`directory` is the working directory, and `broker` the address that `localhost:9092` has here."""

    def __init__(self, stack: ExitStack) -> None:
        self.home = Path(tempfile.mkdtemp(prefix="odradek-docs-"))  # Short: the path of a Unix socket has a limit.
        stack.callback(shutil.rmtree, self.home, ignore_errors=True)
        self.directory = self.home / "work"
        self.directory.mkdir()
        self.shift = _free_ports(stack)
        self.broker = self.local("localhost:9092")
        self._log = self.home / "servers.log"
        self._log.touch()
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "start_new_session": True}
        self._bash = stack.enter_context(subprocess.Popen(["bash"], cwd=self.directory, env=self.variables(), **pipes))
        stack.callback(self._kill)
        self._bash.stdin.write(Path(__file__).with_name("session.bash").read_text("utf-8"))
        self._bash.stdin.flush()

    def local(self, text: str) -> str:
        """The text with the addresses and paths of this session."""

        def moved(found: re.Match[str]) -> str:
            host, thousands = found["host"], int(found["thousands"]) + self.shift // 1000
            if host and host != "localhost":
                host = f"127.0.0.{host[4:]}" if re.fullmatch(r"node(\d|\$n)", host) else "127.0.0.1"
            return f"{found['option'] or f'{host}:'}{thousands}"

        return re.sub(r"(?<![\w.])/(?:var/lib|etc)/", f"{self.home}\\g<0>", PORT.sub(moved, text))

    def as_in_docs(self, printed: str, example: str) -> str:
        """Undo the replacements of `local` in the output of an example, so that it can be compared with the page."""
        for address in re.findall(r"[a-z][\w.-]*:[89]\d{3}\b", example):
            printed = printed.replace(self.local(address), address)
        for port in USUAL_PORTS:
            printed = re.sub(rf":{port + self.shift}\b", f":{port}", printed)
        printed = re.sub(rf"{re.escape(str(self.home))}(?=/(?:var/lib|etc)/)", "", printed)
        return printed.replace(str(self.directory), "/tmp/work").replace(str(self.home), "/tmp")

    def checked(self, text: str) -> str:
        """As `local`, but fails for a text that must not be run or given to a server."""
        text = self.local(text)
        unsafe = UNSAFE.search(text.replace(str(self.home), "~"))
        assert not unsafe, f"a test cannot run {unsafe[0]!r}: use page.replace() or NOT_RUN (tests/docs/examples.py)"
        return text

    def run(self, commands: str) -> str:
        """What the commands print to stdout and stderr.  Fails if one of them does."""
        script, printed = self.home / "commands.sh", self.home / "printed"
        script.write_text(self.checked(commands), "utf-8")
        printed.unlink(missing_ok=True)  # Commands in the background keep the old file.
        self._bash.stdin.write(f"source '{script}' </dev/null >'{printed}' 2>&1\necho done\n")
        self._bash.stdin.flush()
        ended = select.select([self._bash.stdout], [], [], PATIENCE_S)[0]
        done = ended and self._bash.stdout.readline()
        output = printed.read_text("utf-8", "replace")
        assert done, (
            f"this {'failed' if ended else 'did not end'}:\n{commands}\nIt printed:\n{output}\n"
            f"The servers logged:\n{self._log.read_text('utf-8', 'replace')[-4000:]}"
        )
        return output

    def variables(self) -> dict[str, str]:
        """The environment of the session's commands."""
        foreign = ("ODRADEK_", "KAFKA_", "PYTEST_", "CLUSTER_ID", "XDG_CONFIG_HOME")
        kept = {name: value for name, value in os.environ.items() if not name.startswith(foreign)}
        return kept | {
            "PATH": os.pathsep.join([f"{self.home}/.local/bin", str(Path(sys.executable).parent), kept["PATH"]]),
            "HOME": str(self.home),
            "TMPDIR": str(self.home),
            "no_proxy": "*",
            "PYTEST_ADDOPTS": "-p no:trio -p no:anyio -p no:hypothesispytest",  # A reader need not have these plugins.
            "ODRADEK_BROKERS": self.broker,
            "ODRADEK_REGISTRY": self.local("http://127.0.0.1:8081"),
            "ODRADEK_ERROR_LOG": os.environ.get("ODRADEK_ERROR_LOG", ""),
            "PORT_SHIFT": str(self.shift),
            "SERVERS_LOG": str(self._log),
        }

    def _kill(self) -> None:
        """Nodes that a command started in sessions of their own end with that command."""
        with suppress(ProcessLookupError):
            os.killpg(self._bash.pid, signal.SIGKILL)


def _free_ports(stack: ExitStack) -> int:
    """A shift at which the usual ports are free.  A listener on its first port keeps other sessions from taking it."""
    for shift in SHIFTS:
        with suppress(OSError), ExitStack() as held:
            held.enter_context(socket.create_server(("127.0.0.1", 8000 + shift)))
            for port in USUAL_PORTS:
                socket.create_server(("127.0.0.1", port + shift)).close()
            stack.enter_context(held.pop_all())
            return shift
    raise AssertionError("no range of ports is free")
