"""No process of a scenario outlives its run, or the process that called `simulate`."""

import os
import signal
import subprocess
import sys

import pytest

from odradek.io.testing import Cluster
from odradek.sim.testing import ScenarioFailed, simulate
from tests.support.processes import descendants, survivors

CALLER = """
import asyncio, os, sys
from odradek.io.testing import Cluster
from odradek.sim.testing import simulate

class Pausing(Cluster):
    def start(self):
        super().start()
        pause = self.nodes[0].pause
        self.nodes[0].pause = lambda: (pause(), print("ready", flush=True))

async def real(world):
    world.spawn(["sh", "-c", "sleep 600 & sleep 600"])
    world.spawn(["sleep", "600"]).pause(600)
    world._stage.strike("node-pause", "n1", 600)
    await asyncio.sleep(600)

async def simulated(world):
    await asyncio.sleep(1)

if __name__ == "__main__" and sys.argv[1] == "real":
    simulate(real, [1], faults="none", nodes=1, real=Pausing)
elif __name__ == "__main__":
    simulate(simulated, [1], faults="none", nodes=1)
else:
    print("ready", flush=True)
    os.read(os.pipe()[0], 1)  # The search must not end before its caller does.
"""


@pytest.mark.parametrize(
    ("kind", "number"), [("real", signal.SIGTERM), ("real", signal.SIGKILL), ("simulated", signal.SIGTERM)]
)
@pytest.mark.timeout(120)
def test_nothing_is_left_when_the_caller_dies(kind, number, tmp_path):
    (tmp_path / "caller.py").write_text(CALLER)
    (temporary := tmp_path / "temporary").mkdir()
    command, variables = [sys.executable, "caller.py", kind], os.environ | {"TMPDIR": str(temporary)}
    with subprocess.Popen(
        command, cwd=tmp_path, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as caller:
        assert caller.stdout.readline() == b"ready\n"
        started = descendants(caller.pid)

        caller.send_signal(number)

        assert started
        assert survivors(started) == {}
    assert list(temporary.iterdir()) == []


async def failing_at_once(world):
    raise RuntimeError(world.spawn(["sleep", "600"])._process.pid)


def test_a_service_ends_with_a_scenario_that_fails_before_it_first_waits():
    with pytest.raises(ScenarioFailed, match=r"RuntimeError: \d+") as failure:
        simulate(failing_at_once, [1], faults="none", nodes=1, real=Cluster)

    assert survivors([int(failure.value.run.failure.split()[-1])]) == {}
