"""This module runs an unpacked image as a container engine does, with `unshare`, `mount` and `ip`.

The command is process 1 of its own namespace of processes.  It runs as the given user, without capabilities.  Each
container has a network namespace with its own ports and its own localhost, and a bridge connects it with the test.
A shared /etc/hosts takes the place of DNS.

Invariant: the test and its containers are in namespaces that have no route to any other network.
"""

import ctypes
import itertools
import os
import select
import shlex
import signal
import socket
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from threading import Thread

from odradek.io.broker.startup.process import ERROR_LOG_VARIABLE
from tests.shipping.images import Image
from tests.shipping.programs import output_of

CLONE_NEWNET = 0x40000000
HOST = "127.1.0.1"
"""The address at which containers reach the test."""
HOSTS_BYTES = 4096
END_WITH_PARENT = ("setpriv", "--pdeathsig=KILL")

NARROW_LOOPBACK = """
ip link set lo up
ip address del 127.0.0.1/8 dev lo
ip address add 127.0.0.1/16 dev lo
echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet
"""
"""Commands for a new network namespace.  They free 127.1.0.0/16 for the bridge."""


@contextmanager
def private_network(home: Path) -> Iterator[Network]:
    """Move this thread into a new network namespace, with the threads and processes that it starts meanwhile.

    Such a thread stays there for ever, so a library with a global pool of threads must not be used inside.
    """
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as original, ExitStack() as stack:
        if libc.unshare(CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "cannot create a network namespace")
        stack.callback(libc.setns, original.fileno(), CLONE_NEWNET)
        bridge = (
            f"ip link add name bridge0 address 02:00:00:00:00:01 up type bridge; ip address add {HOST}/16 dev bridge0"
        )
        output_of("sh", "-ec", NARROW_LOOPBACK + bridge)
        yield Network(home, stack)


class Network:
    """The network of the containers.  When it closes, it kills those that still run."""

    def __init__(self, home: Path, stack: ExitStack) -> None:
        self.home = home
        self.stack = stack
        self.numbers = itertools.count(2)
        self.hosts = home / "hosts"
        self.hosts.touch()
        self.publish([])

    def publish(self, names: Sequence[tuple[str, str]]) -> None:
        """Replace the pairs of address and names in /etc/hosts.  The size stays, so that no reader sees it empty."""
        text = "".join(f"{address} {name}\n" for address, name in [("127.0.0.1", "localhost"), *names])
        assert len(text) <= HOSTS_BYTES
        with self.hosts.open("r+") as file:
            file.write(text.ljust(HOSTS_BYTES, "\n"))

    def with_names(self, *command) -> list:
        """Return a command that runs a program of this machine with the containers' /etc/hosts."""
        script = 'mount --bind "$0" /etc/hosts && exec "$@"'
        return [*END_WITH_PARENT, "unshare", "--mount", "sh", "-c", script, self.hosts, *command]

    def forward(self, port: int, target: tuple[str, int]) -> None:
        """Forward the connections to a port of `HOST`."""
        server = self.stack.enter_context(socket.create_server((HOST, port)))
        self.stack.callback(server.shutdown, socket.SHUT_RDWR)

        def accept() -> None:
            with suppress(OSError):
                while True:
                    Thread(target=_relay, args=(server.accept()[0], target), daemon=True).start()

        Thread(target=accept, daemon=True).start()


def _relay(client: socket.socket, target: tuple[str, int]) -> None:
    with client, suppress(OSError), socket.create_connection(target) as server:
        peers = {client: server, server: client}
        while data := (source := select.select(list(peers), [], [])[0][0]).recv(65536):
            peers[source].sendall(data)


class Container:
    """A running container.  Each has a new address, as a pod has."""

    def __init__(
        self,
        network: Network,
        image: Image,
        command: Sequence[str] = (),
        *,
        variables: Mapping[str, str] = {},
        volumes: Mapping[str, Path] = {},
        user: tuple[int, int] | None = None,
        read_only: bool = False,
    ) -> None:
        number = next(network.numbers)
        self.address = f"127.1.0.{number}"
        self.hostname = f"container-{number}"
        self._home = network.home / self.hostname
        for name in ("root", "changes", "work"):
            (self._home / name).mkdir(parents=True)
        user_id, group_id = user or (image.config["User"],) * 2
        self._as_user = [
            *("chroot", f"{self._home}/root", "setpriv", f"--reuid={user_id}", f"--regid={group_id}", "--clear-groups"),
            *("--no-new-privs", "--bounding-set=-all", "--pdeathsig=keep"),
            *("env", "-i", "-C", image.config["WorkingDir"], *image.config["Env"], f"{ERROR_LOG_VARIABLE}=/errors"),
            *(f"{name}={value}" for name, value in variables.items()),
        ]
        errors = Path(os.environ[ERROR_LOG_VARIABLE])
        errors.chmod(0o622)
        devices = {path: Path(path) for path in ("/dev/null", "/dev/urandom")}
        mounts = {"/etc/hosts": network.hosts, "/errors": errors, **devices, **image.mounts, **volumes}
        script = self._network_script(number) + self._mount_script(image, mounts, read_only) + 'exec "$@"'
        namespaces = ("unshare", "--net", "--mount", "--uts", "--pid", "--kill-child")
        with open(self._home / "log", "w") as log, open("/proc/thread-self/ns/net") as outer_network:
            arguments = [*self._as_user, *(command or image.config["Cmd"])]
            self.process = subprocess.Popen(
                [*END_WITH_PARENT, *namespaces, "sh", "-ec", script, "sh", *arguments],
                cwd=self._home,
                stdin=outer_network,
                stdout=log,
                stderr=log,
            )
        network.stack.callback(self.process.wait, 60)
        network.stack.callback(self.process.kill)

    def _network_script(self, number: int) -> str:
        """Return the commands that connect the container to the bridge, whose namespace is the standard input."""
        return f"""{NARROW_LOOPBACK}
            ip link add name eth0 type veth peer name veth{number} netns /proc/self/fd/0
            nsenter --net=/proc/self/fd/0 ip link set veth{number} master bridge0 up
            exec </dev/null
            ip address add {self.address}/16 dev eth0
            ip link set eth0 up
            hostname {self.hostname}
        """

    def _mount_script(self, image: Image, mounts: Mapping[str, Path], read_only: bool) -> str:
        layers = f"lowerdir={image.files},upperdir=changes,workdir=work"
        commands = [["mount", "-t", "overlay", "-o", layers, "overlay", "root"]]
        commands.append(["mount", "-t", "proc", "proc", "root/proc"])
        for path, source in mounts.items():
            commands.append(["mkdir", "-p", f"root{path}"] if source.is_dir() else ["touch", f"root{path}"])
            commands.append(["mount", "--bind", str(source), f"root{path}"])
        if read_only:
            commands.append(["mount", "-o", "remount,bind,ro", "root"])
        return "".join(f"{shlex.join(command)}\n" for command in commands)

    def log(self) -> str:
        return (self._home / "log").read_text()

    def execute(self, *command: str, stdin: str = "") -> str:
        """Run a further command in the container, and return its output."""
        enter = ("nsenter", f"--target={self._first_process()}", "--net", "--mount", "--uts", "--pid")
        return output_of(*enter, *self._as_user, *command, input=stdin)

    def stop(self, grace_s: float = 60) -> int:
        """Send SIGTERM to process 1, and return its exit code.  Raises `TimeoutExpired` if it does not end."""
        if self.process.poll() is None:
            os.kill(self._first_process(), signal.SIGTERM)
        return self.process.wait(grace_s)

    def _first_process(self) -> int:
        return int(output_of("ps", "-o", "pid=", "--ppid", str(self.process.pid)))
