"""The traced process from which the harness forks each command of a seed.

Under the tracer, importing a command costs several times as much as running it. So this process imports the modules
that earlier commands have used, and each command is a fork that calls the function behind `odradek`.

Each connection to `PORT` brings one line of JSON: the path for the fork's files, a function, and its list of words.
"""

import gc
import json
import os
import pkgutil
import socket
import sys
import traceback
import warnings
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import NoReturn

PORT = 7000
CRASHED = 70
"""The exit code of a fork that has raised an exception."""


def main(modules_file: str, *preparations: str) -> NoReturn:
    """`modules_file` lists the modules to import. `preparations` name functions that are called before any command."""
    gc.disable()
    warnings.simplefilter("ignore")
    for name in preparations:
        pkgutil.resolve_name(name)()
    attempted: set[str] = set()
    listener = socket.create_server(("0.0.0.0", PORT))  # This is an address of the simulated network.
    while True:
        with listener.accept()[0] as connection, connection.makefile() as lines:
            stem, function, words = json.loads(lines.readline())
        for name in Path(modules_file).read_text().split():
            if name not in attempted:
                attempted.add(name)
                with suppress(ImportError):  # Some libraries make modules that have no file.
                    import_module(name)
        if not os.fork():
            listener.close()
            _run(stem, function, words, modules_file)


def _run(stem: str, function: str, words: list[str], modules_file: str) -> NoReturn:
    inherited = set(sys.modules)
    output = os.open(f"{stem}.output", os.O_WRONLY | os.O_APPEND)
    os.dup2(output, 1)
    os.dup2(output, 2)
    try:
        code = pkgutil.resolve_name(function)(words) or 0
    except SystemExit as ending:
        code = ending.code or 0
    except BaseException:
        traceback.print_exc()
        code = CRASHED
    os.symlink(str(code), f"{stem}.code")  # It is one system call, after which the harness disturbs nothing.
    with open(modules_file, "a") as file:
        file.write("".join(f"{name}\n" for name in list(sys.modules) if name not in inherited))
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
