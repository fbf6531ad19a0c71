"""The command `odradek compile`: translates the modules of `compiled.MODULES` to C with mypyc, and compiles them.

Invariant: the installed sources are not changed.  A directory has a manifest only while its build is complete, and
files that a running node has loaded are replaced, never overwritten.
"""

import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import suppress
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

from odradek.io.base.errors import Failed
from odradek.io.base.paths import exists
from odradek.io.broker.compiled import MANIFEST, MODULES, PREBUILT, ROOT, fingerprint, own_build, sources
from odradek.io.cli.installation.build_tools import environment_with_tools, require_compiler
from odradek.io.cli.shared.terminal import Parser, run

BUILD_S_MAX = 1_800
SHOWN_BYTES = 2_000
STANDARD_ERROR = 2
EXAMPLES = """examples:
  odradek compile
  odradek compile ./compiled && ODRADEK_COMPILED=./compiled odradek serve"""


def main(argv: list[str]) -> int:
    """Run `odradek compile`; returns the exit code."""
    return run(_compile, argv)


def _compile(argv: list[str]) -> int:
    parser = Parser("odradek compile", "Compile the request path.  It needs a C compiler.", EXAMPLES)
    parser.add_argument(
        "directory", metavar="DIR", nargs="?", help="where the compiled modules are written (into this installation)"
    )
    directory = parser.parse_args(argv).directory
    if directory is not None:
        home = Path(directory).absolute()
        _build_into(home)
        print(f"compiled: start nodes with ODRADEK_COMPILED={shlex.quote(str(home))}")
    elif own_build() is not None:
        print("compiled already: the nodes of this installation use its build")
    elif not os.access(PREBUILT if exists(PREBUILT) else PREBUILT.parent, os.W_OK):
        raise Failed(
            f"this user cannot write to the installation in {ROOT}: run the command as the user who has installed "
            "Odradek, or name another directory, as in: odradek compile ./compiled"
        )
    else:
        _build_into(PREBUILT)
        print("compiled: the nodes of this installation use the build from their next start on")
    return 0


def _build_into(home: Path) -> None:
    require_compiler()
    try:
        home.mkdir(parents=True, exist_ok=True)
        if home == PREBUILT:
            _protect_like(PREBUILT.parent, home)
        elif exists(home / MANIFEST) and b"\nodradek." not in (home / MANIFEST).read_bytes():
            raise Failed(f"{home / MANIFEST} is not the list of an earlier build: name another directory")
        with tempfile.TemporaryDirectory(prefix="build-", dir=home) as work:
            environment = environment_with_tools(Path(work, "tools"))
            print(f"translating {len(MODULES)} modules to C; the whole build takes a few minutes", file=sys.stderr)
            _build(Path(work), environment)
            _publish(Path(work), home)
    except OSError as error:
        raise Failed(f"cannot build in {home}: {error.strerror}") from None


def _protect_like(model: Path, path: Path) -> None:
    """Give `path` the permissions of `model`, whatever the umask is. Root also gives it the same owner, who could
    otherwise not compile again."""
    status = model.stat()
    if os.geteuid() == 0:
        os.chown(path, status.st_uid, status.st_gid)
    if path.stat().st_mode != status.st_mode:
        shutil.copymode(model, path)


def _build(work: Path, environment: dict[str, str]) -> None:
    for source in sources(ROOT):
        copy = work / "odradek" / source.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, copy)
    (work / "odradek/__init__.py").touch()  # Otherwise mypy prefers the modules of any installed Odradek to the copy.
    files = [f"odradek/{name.replace('.', '/')}.py" for name in MODULES]
    with subprocess.Popen(
        [sys.executable, "-P", "odradek/io/cli/installation/mypyc_build.py", *files],
        cwd=work,
        stdin=subprocess.DEVNULL,
        env=environment,
        stdout=STANDARD_ERROR,
        stderr=subprocess.PIPE,
        process_group=0,
    ) as process:
        try:
            _, output = process.communicate(timeout=BUILD_S_MAX)
        except subprocess.TimeoutExpired:
            raise Failed(f"the build was not complete after {BUILD_S_MAX} s") from None
        finally:
            if process.returncode is None:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)  # The C compiler too.
    if process.returncode:
        print(output[-SHOWN_BYTES:].decode(errors="replace"), file=sys.stderr)
        raise Failed("the build failed, as shown above")


def _publish(work: Path, home: Path) -> None:
    """Move the compiled libraries from `work` to `home`, and write the manifest last. mypyc makes one library with all
    code, and a small one for each module."""
    suffix = EXTENSION_SUFFIXES[0]
    libraries = sorted([*work.glob(f"*{suffix}"), *work.glob(f"odradek/**/*{suffix}")])
    by_name = {".".join(library.relative_to(work).parts): library for library in libraries}
    lines = [fingerprint(work / "odradek"), *(f"{name.removesuffix(suffix)} {name}" for name in by_name)]
    (work / MANIFEST).write_text("\n".join(lines) + "\n", "ascii")
    (home / MANIFEST).unlink(missing_ok=True)
    if home == PREBUILT:
        for earlier in home.glob("*.so"):  # An earlier release may have had other modules.
            earlier.unlink()
    for name, file in (*by_name.items(), (MANIFEST, work / MANIFEST)):
        if home == PREBUILT:
            _protect_like(Path(__file__), file)
        file.replace(home / name)
