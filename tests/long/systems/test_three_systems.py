"""In each of three systems a planted bug is found and explained, and the corrected system passes on three nodes."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from odradek.sim.testing.stores.installation import find_postgres
from tests.sim.testing.databases.cases import require
from tests.support import jvm, npm
from tests.support.peers import need
from tests.support.stores import mongodb_directory

HERE = Path(__file__).parent
RUN_S_MAX = 2400

pytestmark = pytest.mark.timeout(RUN_S_MAX + 600)


def sim_service(system, variables, *options):
    command = [Path(sys.executable).with_name("sim"), "service", *options]
    environment = os.environ | variables
    return subprocess.run(
        command, cwd=HERE / system, env=environment, capture_output=True, text=True, check=False, timeout=RUN_S_MAX
    )


def spring():
    need("mariadb", "mariadb-install-db")
    classes, libraries = jvm.compiled(*sorted(HERE.glob("spring/*.java")), using="spring_shop").split(os.pathsep)
    jars = sorted(map(str, Path(libraries).parent.glob("*.jar")))
    variables = {"CLASSPATH": os.pathsep.join([*jars, classes]), "JAVA_TOOL_OPTIONS": " ".join(jvm.QUICK_START)}

    def list_classes(flag):
        # With a group that no service uses, the command ends after the first start.
        options = """--post localhost:8080/orders --records tables.sql --group unused --shared-files --instances 1
            --store mariadb://db/shop --schema tables.sql
            --env SPRING_DATASOURCE_URL=jdbc:mariadb://db/shop?sslMode=disable"""
        sim_service("spring", variables, *options.split(), "--", "java", flag, "Orders")

    variables["JAVA_TOOL_OPTIONS"] += f" {jvm.archived(Path(classes).name, jars, list_classes)}"
    return variables


def node():
    modules = npm.installed("systems", HERE / "node")
    return {"NODE_PATH": str(modules), "PATH": os.pathsep.join([os.environ["PATH"], mongodb_directory()])}


def saga():
    require(find_postgres)
    return {}


@pytest.mark.parametrize(
    ("system", "faults", "report"),
    [
        (spring, "kill", "table orders, but never reached the topic orders.*The service orders has lost.*dual write"),
        (node, "call-refused", "never reached the collection orders.*Cause: .*although its calls were refused"),
        (saga, "kill", "never reached payments.*The service payments has lost.*received it again, and did neither"),
    ],
    ids=["spring", "node", "saga"],
)
def test_the_planted_bug_is_found_and_explained(system, faults, report):
    done = sim_service(system.__name__, system() | {"BUG": "1"}, "system.yaml", "--faults", faults, "--minutes", "0")

    print(done.stderr, done.stdout)
    assert done.returncode == 2
    assert re.match(f"Data was lost: .*{report}", done.stdout, re.DOTALL)


@pytest.mark.parametrize(("system", "outputs"), [(spring, 3), (node, 1), (saga, 6)], ids=["spring", "node", "saga"])
def test_the_corrected_system_passes_its_aimed_runs_and_five_seeds(system, outputs):
    done = sim_service(system.__name__, system(), "system.yaml", "--seeds", "5")

    print(done.stderr, done.stdout)
    assert (done.returncode, done.stdout[:14]) == (0, "5 seeds passed")
    assert "running random seeds on 3 nodes" in done.stderr
    assert len(re.findall(r"(?m)^checked: .* for each of 24 inputs", done.stdout)) == outputs
    assert not re.search("not checked|unchecked|not tried|does not repeat", done.stdout)
