"""When an application suffers, the commands say why, and they say nothing about its innocent twin. See `table.py`.

All incidents go on at once. The commands are repeated until each row has been seen as it should be, so a busy machine
only takes longer. A wrong sentence from a note would stay for minutes, and so cannot pass that way.
"""

import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from odradek.io.testing import Broker, Cluster
from tests.compat.conftest import present
from tests.compat.harness import CLIENTS, why_absent
from tests.compat.incidents.scene import SETTINGS, WITH_ACLS, Stage, odradek
from tests.compat.incidents.table import (
    GROUP_STATUS,
    HEALTH,
    INCIDENTS,
    ROWS,
    TOPIC_DESCRIBE,
    Row,
    forgotten_throttle,
    offsets_expired,
)
from tests.support.waiting import BOUND_S

pytestmark = pytest.mark.timeout(4 * BOUND_S)

WATCH_S = 3
STAGED_AT_ONCE = 8


def lines_about(name: str, output: str) -> str:
    """The lines of a table or of standard error that name an incident, as one line. A finding of health has two."""
    lines = output.replace("\n  ", " ").splitlines()
    return " ".join(line for line in lines if re.search(rf"(^|[ \t]){name}([ :\t,]|-\d|$)", line))


def problem_of(row: Row, command: str, output: str) -> str:
    """Say how the output of a command differs from what the row expects, or return ""."""
    lines, pattern = lines_about(row.name, output), row.says[command].replace("NAME", row.name)
    if pattern:
        is_right = re.search(pattern, lines) and not re.search(row.never, lines)
    else:
        is_right = not re.search("Observed:|throttle limits|WARN|STALL|STOP|does not exist", lines)
    return "" if is_right else f"`{command}` should say {pattern or 'nothing'}, but says: {lines}"


def look(cluster: Cluster | Broker, command: str, rows: list[Row]) -> str:
    names = " ".join(row.name for row in rows)
    lines = {
        GROUP_STATUS: f"{command} --watch {WATCH_S} {names}",
        TOPIC_DESCRIBE: f"{command} {names}",
        HEALTH: command,
    }
    done = odradek(cluster, lines[command])
    assert "Traceback" not in done.stderr, done.stderr
    return done.stdout + done.stderr


@pytest.fixture(scope="module")
def cluster():
    with Cluster(config=SETTINGS, durability="interval") as running:
        yield running


@pytest.fixture(scope="module")
def problems(cluster):
    """Stage all incidents, and yield what is wrong with each row by its name, while the incidents still go on."""
    rows = [row for row in ROWS if not (row.needs_java and why_absent(CLIENTS["java"]))]
    rows.sort(key=lambda row: (row.stage is not forgotten_throttle, row.stage is not offsets_expired))
    with ExitStack() as stack:
        with_acls = stack.enter_context(Broker(config=WITH_ACLS, durability="interval"))
        stages = {row.name: Stage(with_acls if row.needs_acls else cluster, row.name) for row in rows}
        pool = stack.enter_context(ThreadPoolExecutor(STAGED_AT_ONCE))
        stack.callback(lambda: list(pool.map(Stage.close, stages.values())))
        stack.callback(lambda: [stage.stop() for stage in stages.values()])
        first, *others = rows
        first.stage(stages[first.name])
        stagings = {row.name: pool.submit(row.stage, stages[row.name]) for row in others}
        failures = {name: error for name, staging in stagings.items() if (error := staging.exception())}

        wrong = {(row.name, command): "" for row in rows if row.name not in failures for command in row.says}
        deadline = time.monotonic() + BOUND_S
        while wrong and time.monotonic() < deadline:
            for place, command in dict.fromkeys((stages[name].cluster, command) for name, command in wrong):
                open_rows = [row for row in rows if (row.name, command) in wrong and stages[row.name].cluster is place]
                output = look(place, command, open_rows)
                for row in open_rows:
                    wrong[row.name, command] = problem_of(row, command, output)
            wrong = {key: problem for key, problem in wrong.items() if problem}
            time.sleep(WATCH_S if wrong else 0)

        found = {
            name: [*stage.errors, *([failures[name]] if name in failures else [])] for name, stage in stages.items()
        }
        for (name, _), problem in wrong.items():
            found[name].append(AssertionError(problem))
        yield found


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.name)
def test_the_commands_say_what_the_table_says(problems, row):
    if row.needs_java:
        present(CLIENTS["java"])

    for error in problems[row.name]:
        raise error


def test_suffering_applications_leave_the_exit_code_of_health_to_the_cluster(problems, cluster):
    done = odradek(cluster, "cluster health --wait --ignore partitions-under-replicated")

    assert (done.returncode, done.stdout.split(":")[0], "Observed: " in done.stderr) == (0, "HEALTHY", True)


def test_the_list_of_groups_has_the_reasons_too(problems, cluster):
    rows = {
        line.split()[0]: line for line in odradek(cluster, f"group list --status --watch {WATCH_S}").stdout.splitlines()
    }

    assert re.search("WARN +45 records of retention-overtakes-0 were deleted", rows["retention-overtakes"])
    assert re.search("ERR +pending-offsets-0 STALL: a new member cannot begin", rows["pending-offsets"])
    assert re.search("OK +-$", rows["had-read-the-deleted"])
    assert re.search("OK +-$", rows["loss-ambiguous-other"])


def test_all_but_one_of_the_21_incidents_are_named():
    assert len(INCIDENTS) == 21
    assert [row.name for row in INCIDENTS if not any(row.says.values())] == [r.name for r in INCIDENTS if r.not_named]
    assert sum(bool(row.not_named) for row in INCIDENTS) == 1
