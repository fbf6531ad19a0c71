"""The library for Go, in the project in `go/`, which has the modules that `tests/go/` pins."""

import re
import shutil

import pytest

from tests.libraries.projects import BAD_COMMANDS, HERE, Project, readme_installation
from tests.support import go
from tests.support.peers import unavailable


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    if reason := go.why_no_go():
        unavailable(reason)
    project = Project(HERE / "go", tmp_path_factory.mktemp("go"))
    for name in ("go.mod", "go.sum"):
        shutil.copy(go.MODULE / name, project.folder)
    project.output_of("go mod edit -module=example.com/service")
    project.install("mkdir -p internal")
    project.add_example("orders_test.go")
    project.move_to_fresh_checkout()
    project.output_of("go test -c -vet=off -o tests")
    return project


def test_the_library_is_formatted_and_passes_vet(project):
    assert project.output_of("cd internal/odradektest && gofmt -l . && go vet") == ""


def test_only_the_test_that_should_fail_does_and_it_shows_its_warnings(project):
    output = project.output_of("./tests -test.v", fails=True)

    assert re.findall(r"(?m)^--- FAIL: (\w+)", output) == ["TestFailsOnPurpose"], output
    assert len(re.findall(r"(?m)^--- PASS: ", output)) == 8, output
    assert "name=of.failed.test" in output
    assert "name=of.passed.test" not in output
    assert "Warning: the setting of.failed.test is ignored" in output
    assert project.has_run_pinned_command()
    project.wait_until_no_broker_has_files()


def test_the_environment_of_the_first_test_reaches_its_broker_but_not_the_pinned_command(project):
    assert "--- PASS" in project.output_of("./tests -test.v -test.run CurrentDirectoryAndEnvironment")
    assert project.has_run_pinned_command()


def test_a_missing_odradek_gives_the_command_that_installs_it(project):
    with project.pinning(None):
        assert readme_installation() in project.output_of("PATH=/nowhere ./tests -test.run AnOrder", fails=True)


@pytest.mark.parametrize(("command", "complaint"), BAD_COMMANDS)
def test_a_bad_pinned_command_is_explained(project, command, complaint):
    with project.pinning(command):
        assert complaint in project.output_of("./tests -test.run AnOrder", fails=True)


def test_a_harness_that_ends_at_once_fails_the_test(project):
    output = project.output_of("./tests -test.run AnOrder", fails=True, ODRADEK_EXECUTABLE="false")

    assert '"odradek harness" has ended' in output
