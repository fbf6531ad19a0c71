"""The library for Node, in the project in `node/`."""

import re
import shutil

import pytest

from tests.libraries.projects import BAD_COMMANDS, readme_installation, with_node

RUN = "node --test-reporter=tap"
TYPE_CHECK = "node_modules/.bin/tsc --noEmit --strict --checkJs --skipLibCheck --module nodenext --types node"


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    project = with_node(tmp_path_factory.mktemp("node"))
    project.add_example("orders.test.mjs")
    return project


def test_the_library_and_its_user_pass_a_strict_check_of_types(project):
    files = "third_party/odradek-test/index.cjs orders.test.mjs library.test.mjs"

    assert project.output_of(f"{TYPE_CHECK} --noUnusedLocals --noUnusedParameters {files}") == ""


def test_the_example_of_the_manual_passes(project):
    assert "# pass 1\n" in project.output_of(f"{RUN} orders.test.mjs")
    assert project.has_run_pinned_command()


def test_only_the_test_that_should_fail_does_and_it_shows_its_warnings(project):
    output = project.output_of(f"{RUN} library.test.mjs", fails=True)

    assert re.findall(r"(?m)^not ok \d+ - (.*)", output) == ["fails on purpose", "a hook fails on purpose"], output
    assert "# pass 12\n" in output
    assert project.has_run_pinned_command()
    assert "name=of.failed.test" in output
    assert "name=of.no.test" in output
    assert "name=of.passed.test" not in output
    assert "Warning: the setting of.failed.test is ignored" in output
    project.wait_until_no_broker_has_files()


def test_a_missing_odradek_gives_the_command_that_installs_it(project, tmp_path):
    (tmp_path / "node").symlink_to(shutil.which("node"))

    with project.pinning(None):
        output = project.output_of(f"PATH={tmp_path} {RUN} orders.test.mjs", fails=True)

    assert readme_installation() in output


@pytest.mark.parametrize(("command", "complaint"), BAD_COMMANDS)
def test_a_bad_pinned_command_is_explained(project, command, complaint):
    with project.pinning(command):
        assert complaint in project.output_of(f"{RUN} orders.test.mjs", fails=True)


def test_a_harness_that_ends_at_once_fails_the_test(project):
    output = project.output_of(f"{RUN} orders.test.mjs", fails=True, ODRADEK_EXECUTABLE="false")

    assert '"odradek harness" has ended' in output
