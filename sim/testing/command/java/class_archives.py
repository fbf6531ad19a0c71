"""This module speeds up the starts of Java services with a class-data archive of their libraries.

The archive holds the parsed and verified classes that one start has loaded. It is kept between commands, and stays
valid while the service's own code changes.

Invariant: an archive changes only how long a start takes. If it cannot be made, the service runs with its own command.
"""

import os
import re
import subprocess
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final
from zipfile import BadZipFile

from odradek.sim.testing.command.java.java_cache import cached, folder_for
from odradek.sim.testing.command.java.java_commands import OPTION_VARIABLES, JavaCommand, java_command
from odradek.sim.testing.command.profile.profile import Profile
from odradek.sim.testing.command.setup.sizes import Size
from odradek.sim.testing.command.trial.trial import Reference, Trial
from odradek.sim.testing.judging.model import ServiceTest, TestedService
from odradek.sim.testing.network.escapes import trusted
from odradek.sim.testing.running.search import ClusterRunner
from odradek.sim.testing.scenarios.runs import Run
from odradek.sim.testing.scenarios.world import PromiseBroken, World
from odradek.sim.testing.traced.commands import HOME_ALIAS

SWITCH: Final = "SIM_CLASS_ARCHIVE"
ARCHIVE: Final = "libraries.jsa"
YOUNG_HEAP: Final = "-Xmn256m"
"""With this much room for new objects, a start needs few collections."""
SETS_HEAP: Final = re.compile(r"-Xm|RAM|New(Size|Ratio)|HeapSize")
DUMP_OPTIONS: Final = ("-Xshare:dump", "-Xlog:disable")


def faster_commands(runner: ClusterRunner, size: Size, show: Callable[[str], object]) -> dict[str, str]:
    """Return the command with an archive for each Java service that can have one, by the name of the service."""
    commands: dict[str, JavaCommand] = {}
    for service in size.test.services if os.environ.get(SWITCH) != "0" else ():
        with suppress(OSError, ValueError, BadZipFile):
            if command := java_command(service, os.environ | service.environment):
                commands[service.name] = command
    folders = {name: _folder_of(command) for name, command in commands.items()}
    class_lists: dict[str, bytes] = {}
    if not all(folder.is_dir() for folder in folders.values()):
        show(f"archiving the classes of the Java libraries, for this and later commands; {SWITCH}=0 skips that")
        class_lists = _class_lists(runner, size, commands)
    faster = {}
    for service in size.test.services:
        if service.name in class_lists or (service.name in folders and folders[service.name].is_dir()):
            command = commands[service.name]
            try:
                cached(folders[service.name], partial(_dump, command, class_lists.get(service.name, b"")))
            except (OSError, subprocess.CalledProcessError) as error:
                show(f"warning: {service.name} starts without a class-data archive: {str(error)[-200:]}")
            else:
                archive = f"-XX:SharedArchiveFile={folders[service.name] / ARCHIVE}"
                faster[service.name] = command.text(archive, *_heap_options(service, command))
    return faster


def _folder_of(command: JavaCommand) -> Path:
    """The JVM accepts an archive only if it has made it, and if each jar still has its path, size and time."""
    files = [(path, os.stat(path)) for path in (os.path.realpath(command.java), *command.libraries)]
    return folder_for("archives", [(path, status.st_size, status.st_mtime_ns) for path, status in files])


def _heap_options(service: TestedService, command: JavaCommand) -> list[str]:
    environment = os.environ | service.environment
    given = [*command.options, *(environment.get(name, "") for name in OPTION_VARIABLES)]
    return [] if any(map(SETS_HEAP.search, given)) else [YOUNG_HEAP]


def _class_lists(runner: ClusterRunner, size: Size, commands: dict[str, JavaCommand]) -> dict[str, bytes]:
    """Start the system once, and return the classes that each Java service has loaded; nothing if it does not start."""
    listing = {name: own.text(f"-XX:DumpLoadedClassList={HOME_ALIAS}/{name}.classes") for name, own in commands.items()}
    services = [service._replace(instances=1) for service in size.with_commands(listing).test.services]
    runner.setup = runner.setup._replace(nodes=size.nodes)
    runner.scenario = partial(_list_classes, size.test._replace(services=services), list(commands))
    (run,) = runner.results([Run(int(Reference.START), ())])
    return run.result if isinstance(run.result, dict) else {}


async def _list_classes(test: ServiceTest, names: list[str], world: World) -> None:
    with suppress(PromiseBroken, OSError):  # The first start with the service's own command reports the problem.
        await Trial(test, Profile(), world).record(Reference.START)
        with trusted():
            world.result = {name: Path(world.home, f"{name}.classes").read_bytes() for name in names}


def _dump(command: JavaCommand, class_list: bytes, folder: Path) -> None:
    """Make the archive. No code of the service runs here."""
    classes = folder / "classes"
    classes.write_bytes(class_list.rpartition(b"\n")[0] + b"\n")  # The JVM may have been writing its last line.
    files = f"-XX:SharedClassListFile={classes}", f"-XX:SharedArchiveFile={folder / ARCHIVE}"
    words = [command.java, *DUMP_OPTIONS, *files, "-cp", os.pathsep.join(command.libraries)]
    subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, check=True)
