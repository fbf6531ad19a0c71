"""These shims implement `kafka-server-start.sh` and `kafka-server-stop.sh`.

Each started node keeps a locked file, named after its process id, in a directory of this user.  `stop` finds the nodes
through these files.

Invariant: only a process that holds the lock of its file gets a signal, so a reused process id never does.
"""

import fcntl
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from time import monotonic, sleep
from typing import BinaryIO

from odradek.io.base.errors import Failed, Usage
from odradek.io.base.launcher import launch
from odradek.io.base.named_files import inherited_descriptor
from odradek.io.base.program import module_command
from odradek.io.cli.commands import main
from odradek.io.cli.shared.target import properties_in
from odradek.io.shims.options import Options

OUTPUT = "kafkaServer.out"
DAEMON_WAIT_S = 60
DAEMON_POLL_S = 0.02


def start(argv: list[str]) -> int:
    options = Options("kafka-server-start", "Run a node.", None)
    options.add_argument("file", metavar="server.properties")
    options.add_argument("--daemon", action="store_true", help=f"in the background, writing to $LOG_DIR/{OUTPUT}")
    options.lists("override")
    options.ignores_strays = False
    args = options.parse_args(argv)
    overrides = [f"--override={text}" for text in args.override]
    if args.daemon:
        return _detach([os.path.abspath(args.file), *overrides])
    with ExitStack() as stack:
        with suppress(OSError, Failed):  # The node reports a bad file, and runs on a read-only file system too.
            given = properties_in(args.file)
            stack.enter_context(_registered(given | dict(text.partition("=")[::2] for text in args.override)))
        return min(1, main(["serve", "--kafka-lines", f"--config={args.file}", *overrides]))


def stop(argv: list[str]) -> int:
    """Run `kafka-server-stop.sh`, which signals the running nodes. As in Kafka, it does not wait for them to end."""
    options = Options("kafka-server-stop", "Stop the nodes that kafka-server-start runs for this user.", None)
    options.values("node-id process-role")
    options.ignores_strays = False
    args = options.parse_args(argv)
    number, stopped = _signal(os.environ.get("SIGNAL") or "TERM"), 0
    for pid, node, roles in _running():
        wanted = node == args.node_id if args.node_id else _roles(args.process_role or "") in ([], roles)
        if wanted:
            with suppress(ProcessLookupError):
                os.kill(pid, number)
                stopped += 1
    if not stopped:
        print("No kafka server to stop")
    return 0 if stopped else 1


def _signal(name: str) -> signal.Signals:
    try:
        return signal.Signals(int(name)) if name.isdigit() else signal.Signals[f"SIG{name.upper().removeprefix('SIG')}"]
    except KeyError, ValueError:
        raise Usage(f"SIGNAL is {name[:40]!r}: use the name of a signal, such as TERM") from None


def _roles(text: str) -> list[str]:
    return sorted(text.replace(",", " ").split())


def _home() -> Path:
    home = Path(tempfile.gettempdir(), f"odradek-servers-{os.getuid()}")
    home.mkdir(mode=0o700, exist_ok=True)
    status = home.lstat()
    if status.st_uid != os.getuid() or status.st_mode & 0o022:
        raise Failed(f"other users can write to {home}: remove it, or set TMPDIR")
    return home


@contextmanager
def _registered(settings: dict[str, str]) -> Iterator[None]:
    """Keep a locked file with this node's id and roles during the block, so that `stop` finds it. The file gets its
    final name only when it is locked and complete."""
    path = _home() / f"{os.getpid()}.json"
    node = settings.get("node.id", settings.get("broker.id", "")).strip()
    with open(path.with_suffix(".new"), "w", encoding="ascii") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        print(json.dumps([node, _roles(settings.get("process.roles", "broker,controller"))]), file=file, flush=True)
        os.replace(file.name, path)
        try:
            yield
        finally:
            path.unlink(missing_ok=True)


def _running() -> Iterator[tuple[int, str, list[str]]]:
    """Yield the process id, the node id and the roles of each running node. The files of nodes that were killed are
    removed."""
    for path in sorted(_home().glob("*.json")):
        with suppress(FileNotFoundError), open(path, encoding="ascii") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                node, roles = json.load(file)
                yield int(path.stem), node, roles
            else:
                path.unlink()


def _detach(arguments: list[str]) -> int:
    """Start a node in the background. Returns as soon as `stop` can find the node, which is before it serves."""
    if not Path(arguments[0]).is_fifo():  # Only the node may read a pipe.
        properties_in(arguments[0])  # A missing file is reported here, not in the output of the node.
    words = re.split(r"[=\s]", " ".join((*arguments, os.environ.get("KAFKA_OPTS", ""))))
    pipes = [descriptor for descriptor in map(inherited_descriptor, words) if descriptor is not None]
    command = [*module_command("odradek.io.shims.tools"), "kafka-server-start", *arguments]
    with _output() as out:
        stdin = None if 0 in pipes else subprocess.DEVNULL
        child = launch(command, stdin=stdin, stdout=out, stderr=out, pass_fds=pipes, start_new_session=True)
    deadline = monotonic() + DAEMON_WAIT_S
    while all(pid != child.pid for pid, _, _ in _running()):
        if child.poll() is not None or monotonic() > deadline:
            raise Failed(f"the node did not start: see {out.name}")
        sleep(DAEMON_POLL_S)
    print(f"The node is process {child.pid}, and writes to {out.name}.", file=sys.stderr)
    return 0


def _output() -> BinaryIO:
    folder = Path(os.environ.get("LOG_DIR") or ("logs" if os.access(".", os.W_OK) else _home())).absolute()
    folder.mkdir(parents=True, exist_ok=True)
    return open(folder / OUTPUT, "ab")
