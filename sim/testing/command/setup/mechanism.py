"""This module decides how `sim service` runs a service on simulated time: as a traced process, or untraced inside the
simulator's own interpreter, which only Python code can. Its functions raise ValueError for what cannot run."""

import os
import re
import shlex
import shutil
import sys
from collections.abc import Callable
from itertools import pairwise
from typing import Final

from odradek.sim.testing.command.setup.isolation import REAL_FILES
from odradek.sim.testing.in_process.programs import is_python
from odradek.sim.testing.judging.model import ServiceTest, TestedService
from odradek.sim.testing.services.service import FUNCTION, name_of, program_of
from odradek.sim.testing.traced import function_main
from odradek.sim.testing.traced.probe import why_impossible

CODE_SUFFIXES: Final = (".jar", ".js", ".mjs", ".cjs", ".ts", ".rb", ".dll", ".java")
VERSION: Final = re.compile(r"-\d.*")
"""The version in the name of a file such as `orders-0.0.1-SNAPSHOT.jar`."""


def entry_point_of(words: list[str], directory: str = "") -> str:
    """Return the positional arguments as one text for `World.spawn`. A single name is a Python module if there is such
    a module, and otherwise a program on the search path."""
    if len(words) > 1:
        return shlex.join(words)
    try:
        program_of(words[0], (), directory)
    except ValueError:
        if (program := shutil.which(words[0])) is None:
            raise
        return program
    return words[0]


def service_name(entry_point: str) -> str:
    """Return the name of a service that the user has not named: that of its script, its jar or its main class."""
    words = [entry_point] if os.path.isfile(entry_point) else shlex.split(entry_point)
    if os.path.basename(words[0]) == "java" and "-jar" not in words and len(words) > 1:
        arguments = (word for before, word in pairwise(words) if before not in ("-cp", "-classpath", "--class-path"))
        main_class = next((word for word in arguments if not word.startswith(("-", "@"))), "java")
        return os.path.basename(main_class).removesuffix(".java").rpartition(".")[2]
    for word in words[1:]:
        if word.endswith(CODE_SUFFIXES) and not word.startswith("-"):
            return VERSION.sub("", os.path.splitext(os.path.basename(word))[0]) or name_of(entry_point)
    return name_of(entry_point)


def with_commands(service: TestedService) -> TestedService:
    """Return a service in which each `module:function` has become a command, which can be traced."""

    def command(code: str) -> str:
        return shlex.join([sys.executable, "-P", function_main.__file__, code]) if FUNCTION.fullmatch(code) else code

    migration = service.migration and command(service.migration)
    return service._replace(entry_point=command(service.entry_point), migration=migration)


def first_foreign_program(test: ServiceTest) -> str:
    """Return the first program of a service or of a migration that is not written in Python; empty if all are."""
    foreign = [program for service in test.services for program in _foreign_programs(service)]
    return foreign[0] if foreign else ""


def _foreign_programs(service: TestedService) -> list[str]:
    programs = [program_of(code, (), service.directory) for code in (service.entry_point, service.migration) if code]
    commands = [program for program in programs if isinstance(program, list)]
    path = os.pathsep.join((os.path.dirname(sys.executable), *os.get_exec_path(os.environ | service.environment)))
    foreign = [words[0] for words in commands if not is_python(words, service.directory)]
    for program, *_ in commands:
        file = os.path.join(service.directory, program)
        # The simulator has an interpreter for a bare `python`, and for a script that is not executable.
        is_provided = program not in foreign and (os.sep not in program or os.path.isfile(file))
        if not is_provided and shutil.which(file if os.sep in program else program, path=path) is None:
            reason = "is not executable: use chmod +x" if os.path.isfile(file) else "was not found"
            raise ValueError(f"the program {program} {reason}")
    return foreign


def is_traced(foreign: str, wants_untraced: bool, show: Callable[[str], object]) -> bool:
    """Return whether the service is traced. `foreign` is the result of `first_foreign_program`."""
    if wants_untraced and foreign:
        raise ValueError(f"--untraced runs only Python, and not {foreign}: leave it out, or use `sim service --real`")
    if wants_untraced:
        return False
    obstacle = why_impossible()
    if obstacle and foreign:
        raise ValueError(f"{foreign} cannot run on simulated time here ({obstacle}): use `sim service --real`")
    if obstacle:
        reach = f"Its network is simulated, but it {REAL_FILES}"
        show(f"warning: the service runs as with --untraced: {obstacle}. {reach}")
    return not obstacle
