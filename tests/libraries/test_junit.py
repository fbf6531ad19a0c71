"""The library for Java, in the project in `junit/`, which has no Spring. `jvm/test_embedded_odradek.py` has Spring."""

import pytest

from tests.libraries.projects import HERE, MAVEN_FLAGS, Project, readme_installation, with_maven


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    project = with_maven(HERE / "junit", tmp_path_factory.mktemp("junit"))
    project.add_example("OrdersTest.java", "src/test/java")
    return project


def test_only_the_test_that_should_fail_does_and_it_shows_its_warnings(project):
    output = project.output_of(f"mvn {MAVEN_FLAGS} test", fails=True)

    assert "Tests run: 11, Failures: 1, Errors: 0, Skipped: 0\n" in output, output
    assert "LibraryTest.failsOnPurpose" in output
    assert "name=of.failed.test" in output
    assert "name=of.passed.test" not in output
    assert project.has_run_pinned_command()
    project.wait_until_no_broker_has_files()


def test_a_missing_odradek_gives_the_command_that_installs_it(project):
    command = f"mvn {MAVEN_FLAGS} test -Dtest=OrdersTest"

    assert readme_installation() in project.output_of(command, fails=True, ODRADEK_EXECUTABLE="/nowhere/odradek")


def test_an_update_keeps_the_values_that_a_team_has_joined_in_its_spring_factories(tmp_path):
    project = Project(HERE / "junit", tmp_path)
    project.install("mkdir -p src/test/java ")
    factories = project.folder / "src/test/resources/META-INF/spring.factories"
    joined = factories.read_text().replace("=odradek.test.", "=com.example.Own,odradek.test.")
    factories.write_text(joined)

    project.install("mkdir -p src/test/java ")

    assert joined.count("com.example.Own") == 2
    assert factories.read_text() == joined
