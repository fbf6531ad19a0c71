"""A stage is what a scenario runs on: a cluster, and a way to start processes. It is either simulated or real."""

import os
import re
import signal
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple, Protocol

from odradek.sim.testing.network.security.gateway import Credentials
from odradek.sim.testing.observing.observed import Observed
from odradek.sim.testing.services.calls import Calls

PYTHON: Final = re.compile(r"python[\d.]*")
"""The name of a Python interpreter."""

Program = Callable[[], object] | list[str]
"""A function or coroutine function with its arguments bound, or a command."""


class Launch(NamedTuple):
    """A launch says in which surroundings the processes of a service start."""

    environment: dict[str, str]
    """The variables that they have besides those of the scenario."""
    directory: str = ""
    """Their working directory; empty for that of the scenario."""
    traced: bool = False
    """Whether a Python command runs as a real, traced process on simulated time. Any other command always does."""
    private_files: bool = False
    """Whether a traced service changes only copies of the user's files. All lives of one instance share its copies."""
    prepares_files: bool = False
    """Whether the instances that start later begin with this one's private files, as after a migration."""


class WrittenFile(NamedTuple):
    """This is a regular file that a service has written."""

    instance: str
    """The instance that has written it last, such as `billing-2`."""
    path: str
    """The path as the service sees it. The directory of the run is `/world.home`."""
    real_path: str
    """Where the simulator can read it, until the run ends."""


def cluster_variables(bootstrap_servers: str) -> dict[str, str]:
    """Return the environment variables from which every service can learn the cluster's address. Two further usual
    names are set if the service would otherwise inherit another cluster through them."""
    inherited = [name for name in ("KAFKA_BROKERS", "SPRING_KAFKA_BOOTSTRAP_SERVERS") if name in os.environ]
    return dict.fromkeys(("KAFKA_BOOTSTRAP_SERVERS", "ODRADEK_BROKERS", *inherited), bootstrap_servers)


def handles_sigquit(pid: int) -> bool:
    """Return whether a real process has a handler for SIGQUIT. Without one, that signal could write a core file."""
    try:
        with open(f"/proc/{pid}/status", "rb") as status:
            caught = next(line for line in status if line.startswith(b"SigCgt:"))
    except OSError:
        return False
    return bool(int(caught.split()[1], 16) >> (signal.SIGQUIT - 1) & 1)


class Process(Protocol):
    """A process is one life of a service, from a start to its end."""

    def ending(self) -> str | None:
        """Return how the process ended: None while it runs, "" if it ended without an error, and otherwise the
        error."""

    def error_line(self) -> str:
        """Return the file and the line at which the process has failed; empty if they are unknown."""

    def kill(self) -> None:
        """`kill -9`: none of its code runs again."""

    def terminate(self) -> None:
        """Send SIGTERM to the process."""

    def quit(self) -> bool:
        """Send SIGQUIT to the process and its children, as far as they handle it. Returns whether any does."""

    def pause(self, seconds: float) -> None:
        """Suspend the process for this time, with its connections open."""


class Stage(Protocol):
    """A stage is what a scenario runs on: a cluster, and a way to start processes and inject faults. One implementation
    is simulated, and one uses real processes."""

    bootstrap_servers: str
    nodes: list[str]
    """The names of the nodes."""
    observed: Observed
    calls: Calls
    credentials: Credentials
    sees_wire: bool
    """Whether `observed` includes the requests of the services."""

    @property
    def digest(self) -> str:
        """A hash that identifies the steps so far; empty in real time."""

    def start(self, service: str, life: str, program: Program, launch: Launch) -> Process:
        """Start a process of a service."""

    def expose_cluster(self, address: str) -> None:
        """Lead connections to `host:port` to the cluster."""

    def refuse_connections(self, address: str) -> None:
        """Let connections to `host:port` be refused."""

    def forward(self, address: str, port: int) -> bool:
        """Lead connections to `host:port` to a port of the scenario; False if this stage cannot."""

    def client_at(self, host: str, port: int) -> str:
        """Return the name of the service whose connection to the scenario comes from this address, or else the host."""

    def servers_at(self, host: str, port: int) -> dict[str, str]:
        """Return the instances that listen at an address now, each with the host at which only it is reached."""

    def is_listening(self, service: str) -> bool:
        """Return whether an instance is known to listen at any port."""

    def add_host(self, host: str, service: str) -> None:
        """Lead connections to a host name to a service."""

    def watch(self, values: Iterable[object]) -> None:
        """Record what services add to the ledgers and containers among these values, if this stage can see it."""

    def written_files(self, since_ms: int = 0) -> list[WrittenFile]:
        """Return the existing files that traced services have written or renamed since this time of `observed.clock`,
        among their private files and in the directory of the run. A stage without traced services sees none."""

    def can(self, fault: str) -> bool:
        """Whether this kind of fault can be made here."""

    def cut(self, service: str, node: str, seconds: float) -> None:
        """Let no bytes pass between a service and a node."""

    def shut_out_services(self, seconds: float) -> None:
        """Break all connections of the services to the nodes, and refuse new ones for this time. The scenario still
        reaches the nodes, so that it can write input."""

    def delay_writes(self, life: str, seconds: float) -> None:
        """Hold back what a process sends on the connections on which it has produced records. What is still held when
        the process ends is lost. Its other connections, such as that to its group's coordinator, keep working."""

    def strike(self, fault: str, node: str, seconds: float) -> None:
        """Apply a fault to a node; it ends by itself."""
