"""Projects that use the libraries of `io/libraries/` as a user's would: outside the checkout, and installed with the
commands of the manual, whose examples are among their tests. Each is committed, and runs its tests in a fresh checkout,
when the first one and the clone of Odradek are gone.

Each project also has a test that fails on purpose. Its broker gets the unknown setting `of.failed.test`, and so logs a
warning. The broker of a test that passes gets `of.passed.test`.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.docs.markdown import ROOT, blocks
from tests.support import npm
from tests.support.peers import need
from tests.support.waiting import wait_until

HERE = Path(__file__).parent
PAGE = ROOT / "docs/using/migrating-tests.md"
TIMEOUT_S = 500
QUICK_JVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
MAVEN_FLAGS = "--batch-mode --no-transfer-progress"
NPM_FLAGS = "--offline --no-audit --no-fund"
GIT = "git -c init.defaultBranch=main -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false"

PINNED_COMMAND = "\ufeff# The team's launcher\r\n'my tools/launch' --from=\"a b\"\r\n  odradek\r\n"
LAUNCHER = '#!/bin/sh\n[ "$1" = "--from=a b" ] && shift && echo "$TMPDIR" > launched && "$@"\n'
"""Like `uvx`, it has arguments of its own, and stays the parent. It writes its `TMPDIR` into the file `launched` in its
directory."""

BAD_COMMANDS = [
    ("# nothing", ".odradek-command must have a command"),
    ("uvx --from 'a b odradek", "each quote is closed"),
    ("no-such-launcher odradek", "Install no-such-launcher, which "),
]


class Project:
    """A copy of the folder `source`, with a copy of the libraries in place of a clone."""

    def __init__(self, source: Path, home: Path) -> None:
        self.home = home
        self.folder = shutil.copytree(source, home / "first/project")
        built = shutil.ignore_patterns("target", "node_modules")
        shutil.copytree(ROOT / "io/libraries", home / "clone/io/libraries", ignore=built)
        self.temporary = home / "tmp"
        self.temporary.mkdir()
        self.variables = os.environ | {
            "CLONE": str(home / "clone"),
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "TMPDIR": str(self.temporary),
            "MAVEN_OPTS": f"{os.environ.get('MAVEN_OPTS', '')} {QUICK_JVM}",
        }
        self.variables.pop("ODRADEK_EXECUTABLE", None)
        self.variables.pop("ODRADEK_EMULATE_KAFKA", None)  # The projects get the default that a user gets.

    def output_of(self, command: str, *, fails: bool = False, **variables: str) -> str:
        """Run a command of the shell, check whether it fails, and return both its streams."""
        done = subprocess.run(
            ["sh", "-c", command],
            cwd=self.folder,
            env=self.variables | variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        assert (done.returncode != 0) == fails, done.stdout[-12_000:]
        return done.stdout

    def install(self, beginning: str, flags: str = "") -> None:
        """Run the commands of the manual's block that begins like this."""
        self.output_of(f"set -e\n{steps(beginning).strip()} {flags}")

    def move_to_fresh_checkout(self) -> None:
        """Pin a command, and commit the project as a folder of a repository. Go on in a clone of that repository."""
        first, second = self.home / "first", self.home / "somewhere/else"
        (first / ".odradek-command").write_bytes(PINNED_COMMAND.encode())
        (first / ".gitignore").write_text("node_modules\n")
        (first / "my tools").mkdir()
        (first / "my tools/launch").write_text(LAUNCHER)
        (first / "my tools/launch").chmod(0o755)
        self.output_of(f"cd .. && {GIT} init -q && {GIT} add . && {GIT} commit -qm Move && {GIT} clone -q . {second}")
        shutil.rmtree(first)
        shutil.rmtree(self.variables.pop("CLONE"))
        self.folder = second / "project"

    def has_run_pinned_command(self) -> bool:
        """Whether the pinned command has run, and last did so with the environment from before the tests."""
        launched = self.folder.parent / "launched"
        return launched.exists() and launched.read_text() == f"{self.temporary}\n"

    @contextmanager
    def pinning(self, command: str | None) -> Iterator[None]:
        """In the block, the project pins another command. With None, only a folder outside its repository pins one."""
        path, outside = self.folder.parent / ".odradek-command", self.home / ".odradek-command"
        outside.write_text("false")
        path.unlink()
        if command is not None:
            path.write_text(command)
        try:
            yield
        finally:
            path.write_bytes(PINNED_COMMAND.encode())

    def add_example(self, name: str, folder: str = ".") -> None:
        (text,) = [block.text for block in blocks(PAGE.read_text("utf-8")) if block.file == name]
        (self.folder / folder / name).write_text(text, "utf-8")

    def wait_until_no_broker_has_files(self) -> None:
        wait_until(lambda: not list(self.temporary.glob("odradek-*")), "the removal of the brokers' files")


def steps(beginning: str) -> str:
    """The block of the manual that begins like this."""
    (text,) = [block.text for block in blocks(PAGE.read_text("utf-8")) if block.text.startswith(beginning)]
    return text


def with_maven(source: Path, home: Path, *, spring: bool = False) -> Project:
    """A project with a copy of the Java library, in a fresh checkout."""
    need("java", "javac", "mvn", "git")
    project = Project(source, home)
    project.install("mkdir -p src/test/java " if spring else "mkdir -p src/test/java/odradek")
    project.move_to_fresh_checkout()
    return project


def with_node(home: Path) -> Project:
    """The project in `node/`, with the library and the packages that it pins, in a fresh checkout."""
    need("git")
    project = Project(HERE / "node", home)
    shutil.copytree(npm.installed("libraries", HERE / "node"), project.folder / "node_modules", symlinks=True)
    project.install("mkdir -p third_party", NPM_FLAGS)
    project.move_to_fresh_checkout()
    # With the other packages in place, npm needs no registry, and only links the library.
    shutil.copytree(npm.installed("libraries", HERE / "node"), project.folder / "node_modules", symlinks=True)
    project.output_of(f"npm install {NPM_FLAGS}")
    return project


def readme_installation() -> str:
    """The first command of the README, without the start of a broker."""
    return blocks((ROOT / "README.md").read_text("utf-8"))[0].text.partition(" && odradek serve")[0]


def download() -> None:
    """Download the npm packages, and all that Maven needs for the project in `junit/`."""
    npm.installed("libraries", HERE / "node")
    with tempfile.TemporaryDirectory() as home:
        with_maven(HERE / "junit", Path(home)).output_of(f"mvn {MAVEN_FLAGS} test -Dgroups=no-test-has-this-tag")
