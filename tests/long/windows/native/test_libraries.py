"""The libraries for Go, Node and Java run brokers on Windows, and leave nothing behind."""

import os
import re
import subprocess

import pytest

from tests.long.windows.native.clients import is_listening
from tests.long.windows.native.programs import GO_TEST_VARIABLE, LIBRARIES, SOURCES, TIMEOUT_S, build_go_test
from tests.support.waiting import wait_until

JAVA = LIBRARIES / "java/src/main/java/odradek/test"
QUICK_JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")


def go_command(folder):
    return [os.environ.get(GO_TEST_VARIABLE) or build_go_test(folder)]


def node_command(folder):
    return ["node", SOURCES / "cluster.cjs", LIBRARIES / "node"]


def java_command(folder):
    sources = (SOURCES / "ClusterCheck.java", JAVA / "Harness.java", JAVA / "OdradekCommand.java")
    flags = [f"-J{flag}" for flag in QUICK_JVM]
    subprocess.run(["javac", *flags, "-d", folder, *sources], timeout=TIMEOUT_S, check=True)
    return ["java", *QUICK_JVM, "-cp", folder, "odradek.test.ClusterCheck"]


@pytest.mark.parametrize("command", [go_command, node_command, java_command], ids=["go", "node", "java"])
def test_a_library_controls_its_brokers_and_they_end_with_the_test_process(command, tmp_path):
    temporary = tmp_path / "temporary files"
    temporary.mkdir()
    hidden = {"=Q:": "Q:\\work"}  # `cmd` passes such a variable for each drive that it has used.
    variables = os.environ | hidden | {"TEMP": str(temporary), "TMP": str(temporary)}

    done = subprocess.run(
        command(tmp_path), cwd=tmp_path, env=variables, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )

    assert done.returncode == 0, done.stdout + done.stderr
    server = re.search(r"left running: (\S+)", done.stdout)[1]
    wait_until(lambda: not is_listening(server), "the end of the broker")
    wait_until(lambda: list(temporary.glob("*odradek*")), "the removal of its files", accept=lambda found: not found)
