"""This module implements `Stage` in real time, with a real cluster and real child processes.

It serves the services that cannot run on simulated time on this computer. The caller passes the class
`odradek.io.testing.Cluster`. In real time a seed repeats the faults, but not the run.

Invariant: when a run ends or its caller dies, every process of the run ends too.
"""

import asyncio
import os
import pickle
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, closing, suppress
from functools import partial
from pathlib import Path
from typing import Final, Protocol

from odradek.sim.testing.network.security.authority import Authority
from odradek.sim.testing.network.security.gateway import Credentials
from odradek.sim.testing.observing.observed import Observed
from odradek.sim.testing.real.owners import processes_of
from odradek.sim.testing.real.warden import Warden
from odradek.sim.testing.scenarios.kept import stem_of
from odradek.sim.testing.scenarios.runs import Run, Scenario, Setup, failed
from odradek.sim.testing.scenarios.shipping import packed
from odradek.sim.testing.scenarios.world import World
from odradek.sim.testing.services.calls import Calls
from odradek.sim.testing.services.stage import Launch, Process, Program, WrittenFile, cluster_variables, handles_sigquit

FAULTS: Final = ("kill", "stop", "pause", "node-kill", "node-stop", "node-pause")
"""The kinds of faults that can be injected into real processes. The other kinds need a simulated network or disk."""
LIMIT_S: Final = 300.0
"""The time that a scenario may take after its period of faults."""
OUTPUT_BYTES_MAX: Final = 20_000


class RealNode(Protocol):
    @property
    def pid(self) -> int | None: ...

    def kill(self) -> None: ...

    def stop(self) -> None: ...

    def start(self) -> None: ...

    def pause(self) -> None: ...

    def resume(self) -> None: ...


class RealCluster(Protocol):
    @property
    def nodes(self) -> Sequence[RealNode]: ...

    @property
    def bootstrap_servers(self) -> str: ...

    def hazards(self) -> list[str]: ...


class ChildProcess:
    """This `stage.Process` is a real process. Signals go to its group, so they reach the children of a start script."""

    def __init__(self, command: list[str], launch: Launch, output: Path, warden: Warden) -> None:
        with open(output, "ab") as file:
            self._process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                env=os.environ | launch.environment,
                cwd=launch.directory or None,
                start_new_session=True,
            )
        self.pid = self._process.pid
        self._warden = warden
        warden.watch(self._process.pid)

    def ending(self) -> str | None:
        code = self._exit_code()
        return None if code is None else f"exit code {code}" if code else ""

    def error_line(self) -> str:
        return ""  # A real process prints its traceback.

    def kill(self) -> None:
        if self._exit_code() is None:
            self._signal(signal.SIGKILL)
            self._warden.forget(self._process.pid)
            self._process.wait()

    def terminate(self) -> None:
        self._signal(signal.SIGTERM)

    def quit(self) -> bool:
        handlers = [pid for pid in processes_of(self.pid) if handles_sigquit(pid)]
        for pid in handlers:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGQUIT)
        return bool(handlers)

    def pause(self, seconds: float) -> None:
        self._signal(signal.SIGSTOP)
        asyncio.get_running_loop().call_later(seconds, self._signal, signal.SIGCONT)

    def _exit_code(self) -> int | None:
        if self._process.returncode is None and self._process.poll() is not None:
            with suppress(ProcessLookupError, PermissionError):  # As in a container, its children end with it.
                os.killpg(self.pid, signal.SIGKILL)
            self._warden.forget(self._process.pid)
        return self._process.returncode

    def _signal(self, number: int) -> None:
        if self._exit_code() is None:
            with suppress(ProcessLookupError):
                os.killpg(self._process.pid, number)


class RealStage:
    """This `stage.Stage` is a real cluster. One thread injects the faults of nodes, one after the other."""

    sees_wire = False
    digest = ""

    def __init__(self, cluster: RealCluster, home: Path, operator: ThreadPoolExecutor, warden: Warden) -> None:
        began = time.monotonic()
        self.observed = Observed(lambda: int((time.monotonic() - began) * 1000))
        self.calls = Calls()
        self.bootstrap_servers = cluster.bootstrap_servers
        self.credentials = Credentials(Authority(str(home), is_simulated=False), {})
        self._nodes = {f"n{number}": node for number, node in enumerate(cluster.nodes, 1)}
        self.nodes = list(self._nodes)
        self._home = home
        self._operator = operator
        self._warden = warden
        self._children: list[ChildProcess] = []

    def start(self, service: str, life: str, program: Program, launch: Launch) -> Process:
        return self._start_child(life, program, launch, self._home / "output")

    def _start_child(self, life: str, program: Program, launch: Launch, output: Path) -> ChildProcess:
        environment = cluster_variables(self.bootstrap_servers)
        if isinstance(program, list) and program[:2] == [sys.executable, "-m"]:
            environment["PYTHONPATH"] = os.pathsep.join(sys.path)  # It finds the module where the scenario would.
        launch = launch._replace(environment=environment | launch.environment)
        if not isinstance(program, list):
            parcel = self._home / f"{stem_of(life)}.parcel"
            parcel.write_bytes(pickle.dumps(packed(program)))
            program = [sys.executable, "-P", "-m", "odradek.sim.testing", "service", str(parcel)]
        self._children.append(ChildProcess(program, launch, output, self._warden))
        return self._children[-1]

    def close(self) -> None:
        """Kill the services that still run. Normally the task that supervises a service does that, but not if it was
        cancelled before its first step."""
        for child in self._children:
            child.kill()

    def expose_cluster(self, address: str) -> None:
        raise ValueError(f"in real time the cluster cannot be at {address}: give the service world.bootstrap_servers")

    def refuse_connections(self, address: str) -> None:
        raise ValueError(f"in real time connections to {address} cannot be refused")

    def forward(self, address: str, port: int) -> bool:
        return False

    def client_at(self, host: str, port: int) -> str:
        return host

    def servers_at(self, host: str, port: int) -> dict[str, str]:
        raise ValueError("this stage cannot see which service listens at a port")

    def is_listening(self, service: str) -> bool:
        """Return False: the ports of a real service are not known."""
        return False

    def add_host(self, host: str, service: str) -> None:
        """Do nothing: real services have no host names, because they all listen on this computer."""

    def watch(self, values: Iterable[object]) -> None:
        """Do nothing: real services run at the same time, so a change of a ledger cannot be attributed to one of
        them."""

    def written_files(self, since_ms: int = 0) -> list[WrittenFile]:
        return []

    def can(self, fault: str) -> bool:
        return fault in FAULTS

    def cut(self, service: str, node: str, seconds: float) -> None:
        raise ValueError("a real network cannot be cut here")

    def shut_out_services(self, seconds: float) -> None:
        raise ValueError("a real cluster cannot refuse connections here")

    def delay_writes(self, life: str, seconds: float) -> None:
        raise ValueError("a real network cannot be delayed here")

    def strike(self, fault: str, node: str, seconds: float) -> None:
        target = self._nodes[node]
        if fault == "node-pause":
            self._operator.submit(self._pause, target, seconds)
            return
        for step in (target.kill if fault == "node-kill" else target.stop, partial(time.sleep, seconds), target.start):
            self._operator.submit(step)

    def _pause(self, node: RealNode, seconds: float) -> None:
        """Suspend a node's process for `seconds`. If the test process dies meanwhile, the `Warden` process resumes the
        node, because only a running node notices that its parent is gone and exits."""
        if (pid := node.pid) is not None:
            self._warden.watch(pid, signal.SIGCONT)
            node.pause()
            time.sleep(seconds)
            node.resume()
            self._warden.forget(pid)


def in_real_time(
    scenario: Scenario,
    setup: Setup,
    run: Run,
    cluster: Callable[..., AbstractContextManager[RealCluster]],
    kind: type[RealStage] = RealStage,
) -> Run:
    """Run the seed and the faults of `run` on a new cluster, with a stage of this kind."""
    with (
        tempfile.TemporaryDirectory(prefix="odradek-scenario-") as home,
        Warden(home) as warden,
        cluster(setup.nodes, config=setup.settings(run)) as running,
        ThreadPoolExecutor(1) as operator,
        closing(kind(running, Path(home), operator, warden)) as stage,
    ):
        output = Path(home, "output")
        output.touch()
        world = World(stage, run.seed, run.faults, setup.seconds, home, run.records_max)
        try:
            asyncio.run(asyncio.wait_for(world.play(scenario), setup.seconds + setup.limit_s))
        except Exception as error:
            run = failed(run, error)
        output_tail = output.read_bytes()[-OUTPUT_BYTES_MAX:].decode(errors="replace")
        return run._replace(
            events=tuple(stage.observed.events),
            output=output_tail,
            hazards={hazard: hazard for hazard in running.hazards()},
            warnings=tuple(world.warnings),
            logs=stage.observed.logs if stage.sees_wire else {},
            decoded=stage.observed.decoded,
            is_complete=stage.observed.is_complete,
            secrets=frozenset(stage.observed.secrets),
            records_produced=world.records_produced,
            result=world.result,
        )
