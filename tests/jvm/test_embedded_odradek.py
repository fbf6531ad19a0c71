"""`@EmbeddedOdradek` in the project in `embedded_odradek/`, which uses Spring Boot."""

from pathlib import Path

from tests.libraries.projects import BAD_COMMANDS, HERE, MAVEN_FLAGS, Project, with_maven
from tests.support.peers import need


def test_only_the_tests_that_should_fail_do_and_they_show_their_warnings(tmp_path):
    project = with_maven(Path(__file__).with_name("embedded_odradek"), tmp_path, spring=True)

    output = project.output_of(f"mvn {MAVEN_FLAGS} test", fails=True)

    assert "Tests run: 8, Failures: 2, Errors: 0, Skipped: 0\n" in output, output
    assert "name=of.failed.test.with.context" in output
    assert "name=of.failed.test.without.context" in output
    assert "name=of.passed.test" not in output  # Its log is not shown, only the warning about that setting.
    assert not (project.folder / "kafka-data").exists()
    project.wait_until_no_broker_has_files()


def test_the_library_builds_as_a_jar_without_a_warning(tmp_path):
    need("java", "javac", "mvn")
    project = Project(HERE / "junit", tmp_path)

    project.output_of(f'mvn {MAVEN_FLAGS} -Dmaven.compiler.failOnWarning -f "$CLONE/io/libraries/java" package')

    assert (tmp_path / "clone/io/libraries/java/target/odradek-test-1.0.0.jar").exists()


def test_a_bad_pinned_command_is_explained(tmp_path):
    project = with_maven(HERE / "junit", tmp_path)

    for command, complaint in BAD_COMMANDS:
        with project.pinning(command):
            assert complaint in project.output_of(f"mvn {MAVEN_FLAGS} test -Dtest=SharedInstanceTest", fails=True)
