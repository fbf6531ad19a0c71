"""The manual's `.odradek-command` lets the real `uvx` install Odradek from a git repository, on a new machine."""

import json
import shlex
import shutil
import subprocess
import sys

import pytest

from tests.libraries.projects import GIT, steps
from tests.shipping.programs import ROOT
from tests.support.peers import need
from tests.support.processes import descendants, survivors

PROGRAM = """
require(process.argv[1]).startOdradek({ topics: ["orders"], registry: true }).then(async (kafka) => {
  console.log(await (await fetch(`${kafka.registryUrl}/subjects`)).text());
});
"""
STARTER = """
import subprocess, sys
broker = subprocess.Popen(sys.argv[1:], stdout=subprocess.PIPE, text=True)
print(broker.stdout.readline(), flush=True)
broker.wait()
"""
SERVE = "serve --port 0 --ephemeral --ready-json --exit-with-parent"

pytestmark = pytest.mark.timeout(1200)


def test_a_library_runs_the_pinned_commit_and_a_broker_behind_uvx_ends_with_its_starter(shell, source, variables):
    need("node")
    shell("pip install --quiet uv")
    shell(f"cd {source} && {GIT} init -q && {GIT} add . && {GIT} commit -qm Odradek")

    shell(f"CLONE={source} REPOSITORY={source.as_uri()}\n{steps('commit=')}")

    program = [shutil.which("node"), "-e", PROGRAM, str(ROOT / "io/libraries/node")]
    assert json.loads(shell(shlex.join(program))) == []

    command = shlex.split(f"{shell('cat .odradek-command')} {SERVE}")
    offline = variables | {"UV_OFFLINE": "1"}
    with subprocess.Popen([sys.executable, "-c", STARTER, *command], env=offline, stdout=subprocess.PIPE) as starter:
        ready = json.loads(starter.stdout.readline())
        processes = descendants(starter.pid)
        starter.kill()
    assert ready["pid"] in processes
    assert survivors(processes) == {}
