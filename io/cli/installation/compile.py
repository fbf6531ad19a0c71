"""The command `odradek compile`: translates the modules of `compiled.MODULES` to C with mypyc, and compiles them.

Invariant: the installed package is not changed.  A directory has a manifest only while its build is complete, and files
that a running node has loaded are replaced, never overwritten.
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
from importlib.util import find_spec
from pathlib import Path

from odradek.io.base.errors import Failed
from odradek.io.base.installer import install_command
from odradek.io.broker.compiled import MANIFEST, MODULES, ROOT, fingerprint, sources
from odradek.io.cli.shared.terminal import Parser, run

BUILD_S_MAX = 1_800
SHOWN_BYTES = 2_000
EXAMPLES = """examples:
  odradek compile ./compiled
  ODRADEK_COMPILED=./compiled odradek serve"""


def main(argv: list[str]) -> int:
    """Run `odradek compile`; returns the exit code."""
    return run(_compile, argv)


def _compile(argv: list[str]) -> int:
    parser = Parser("odradek compile", "Compile the request path.  It needs a C compiler.", EXAMPLES)
    parser.add_argument("directory", metavar="DIR", help="where the compiled modules are written")
    home = Path(parser.parse_args(argv).directory).absolute()
    if find_spec("mypyc") is None or find_spec("setuptools") is None:
        raise Failed(f"mypyc or setuptools is missing: {install_command('compile')}")

    try:
        home.mkdir(parents=True, exist_ok=True)
        if (home / MANIFEST).exists() and b"\nodradek." not in (home / MANIFEST).read_bytes():
            raise Failed(f"{home / MANIFEST} is not the list of an earlier build: name another directory")
        with tempfile.TemporaryDirectory(prefix="build-", dir=home) as work:
            print(f"compiling {len(MODULES)} modules; this takes a few minutes", file=sys.stderr)
            _build(Path(work))
            _publish(Path(work), home)
    except OSError as error:
        raise Failed(f"cannot build in {home}: {error.strerror}") from None
    print(f"compiled: start nodes with ODRADEK_COMPILED={shlex.quote(str(home))}")
    return 0


def _build(work: Path) -> None:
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
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        process_group=0,
    ) as process:
        try:
            output, _ = process.communicate(timeout=BUILD_S_MAX)
        except subprocess.TimeoutExpired:
            raise Failed(f"the build was not complete after {BUILD_S_MAX} s") from None
        finally:
            if process.returncode is None:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)  # The C compiler too.
    if process.returncode:
        print(output[-SHOWN_BYTES:].decode(errors="replace"), file=sys.stderr)
        raise Failed("the build failed, as shown above: it needs a C compiler and Python's headers (python3-dev)")


def _publish(work: Path, home: Path) -> None:
    """Move the compiled libraries from `work` to `home`, and write the manifest last. mypyc makes one library with all
    code, and a small one for each module."""
    suffix = EXTENSION_SUFFIXES[0]
    lines = [fingerprint(work / "odradek")]
    (home / MANIFEST).unlink(missing_ok=True)
    for library in sorted([*work.glob(f"*{suffix}"), *work.glob(f"odradek/**/*{suffix}")]):
        file = ".".join(library.relative_to(work).parts)
        library.replace(home / file)
        lines.append(f"{file.removesuffix(suffix)} {file}")
    (work / MANIFEST).write_text("\n".join(lines) + "\n", "ascii")
    (work / MANIFEST).replace(home / MANIFEST)
