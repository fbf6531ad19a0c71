"""The three libraries find and read `.odradek-command` alike, and run no command of another user.

Each runs as an ordinary user here, in a small program that only starts a broker. No broker starts: every command only
prints how it was found, and ends.
"""

import os
import re
import shutil
import subprocess

import pytest

from tests.docs.markdown import ROOT
from tests.libraries.projects import QUICK_JVM, TIMEOUT_S
from tests.support import go
from tests.support.owners import AUTHOR, FILE, LAYOUTS, OWN, TESTER, Layout, built, folder_for_all_users
from tests.support.peers import need, run, unavailable

LIBRARIES = ROOT / "io/libraries"
PINNED_COMMAND = """/bin/sh -c 'echo "ran in $(pwd -P)" >&2'"""
PROGRAM_ON_PATH = "#!/bin/sh\necho 'ran from the PATH' >&2\n"

GO_TEST = 'package odradektest\nimport "testing"\nfunc TestStart(t *testing.T) { Start(t, Options{}) }\n'
JAVA_PROGRAM = """package odradek.test;
class Start { public static void main(String[] words) throws Exception { OdradekCommand.start().waitFor(); } }
"""


def go_command(home):
    if reason := go.why_no_go():
        unavailable(reason)
    module = shutil.copytree(LIBRARIES / "go", home / "go")
    (module / "start_test.go").write_text(GO_TEST)
    run(["go", "-C", module, "test", "-c", "-vet=off", "-o", home / "start"], TIMEOUT_S)
    return [home / "start"]


def node_command(home):
    need("node")
    library = shutil.copytree(LIBRARIES / "node", home / "node")
    program = shutil.copy(shutil.which("node"), home / "program")  # Only root may be able to reach the original.
    return [program, "-e", "require(process.argv[1]).startOdradek()", library]


def java_command(home):
    need("java", "javac")
    (home / "Start.java").write_text(JAVA_PROGRAM)
    source = LIBRARIES / "java/src/main/java/odradek/test/OdradekCommand.java"
    run(["javac", "-d", home / "java", source, home / "Start.java"], TIMEOUT_S)
    return [shutil.which("java"), *QUICK_JVM.split(), "-XX:-UsePerfData", "-cp", home / "java", "odradek.test.Start"]


@pytest.fixture(scope="module", params=[go_command, node_command, java_command], ids=["go", "node", "java"])
def output_in(request):
    """A function that lets `TESTER` start a broker in a directory, and returns both streams."""
    with folder_for_all_users() as home:
        command = request.param(home)
        (home / "odradek").write_text(PROGRAM_ON_PATH)
        (home / "odradek").chmod(0o755)
        variables = {name: value for name, value in os.environ.items() if name != "ODRADEK_EXECUTABLE"}
        variables["PATH"] = str(home)

        def output_in(directory):
            done = subprocess.run(
                command, cwd=directory, env=variables, user=TESTER, capture_output=True, timeout=TIMEOUT_S, check=False
            )
            return (done.stdout + done.stderr).decode()

        yield output_in


@pytest.mark.parametrize("layout", LAYOUTS.values(), ids=LAYOUTS)
def test_a_strangers_file_is_ignored_with_a_warning_and_any_other_is_used(output_in, layout):
    with built(layout, PINNED_COMMAND) as (top, test_directory):
        output = output_in(test_directory)

    expected = f"ran in {(top / layout.used).parent}" if layout.used else "ran from the PATH"
    assert re.findall(r"(?m)^ran .*", output) == [expected], output
    warned = re.findall(r"ignoring (\S+), which belongs to another user", output)
    assert warned == ([str(top / layout.ignored)] if layout.ignored else [])


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le"])
def test_a_file_in_utf_16_is_named_with_the_cause(output_in, encoding):
    with built(Layout({OWN: AUTHOR}, OWN)) as (top, test_directory):
        (top / OWN).write_text("odradek\r\n", encoding)

        assert f"{FILE} seems to be in UTF-16: save it as UTF-8" in output_in(test_directory)
