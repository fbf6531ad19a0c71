"""The imports that a node defers on Python 3.15 are never needed while it runs."""

import ast
import re
import subprocess
import sys
from pathlib import Path

import trio

from odradek.io.broker import serve
from odradek.io.broker.startup.lazy_imports import UNUSED_IMPORTS


def test_no_code_of_a_node_uses_a_name_that_trio_would_import_late():
    imports = [node for node in ast.parse(Path(trio.__file__).read_text()).body if isinstance(node, ast.ImportFrom)]
    deferred = [node for node in imports if f"trio.{node.module}" in UNUSED_IMPORTS["trio"]]
    assert len(deferred) == len(UNUSED_IMPORTS["trio"])
    names = {alias.name for node in deferred for alias in node.names} | {"socket.getaddrinfo", "socket.getnameinfo"}
    io = Path(serve.__file__).parents[1]

    source = "".join(file.read_text() for part in ("base", "broker", "faults") for file in (io / part).rglob("*.py"))

    assert "trio.sleep" in source
    assert re.findall(rf"trio\.(?:{'|'.join(names)})\b", source) == []


def test_serve_gives_each_module_its_list():
    report = f"print([sys.modules[name].__lazy_modules__ for name in {list(UNUSED_IMPORTS)}], file=sys.stderr)"
    code = f"import atexit, sys, odradek.io.main as m; atexit.register(lambda: {report}); m.main()"

    done = subprocess.run(
        [sys.executable, "-P", "-c", code, "serve", "--help"], capture_output=True, text=True, check=True
    )

    assert done.stderr == f"{list(UNUSED_IMPORTS.values())}\n"
