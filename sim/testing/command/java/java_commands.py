"""This module rewrites the command of a Java service so that a class-data archive can cover its libraries.

An archive covers only the jars at the beginning of a class path. A jar of Spring Boot hides its libraries inside, so it
is unpacked, as `java -Djarmode=tools -jar app.jar extract` does.

Invariant: the service finds the same classes and resources as with its own command. If that is in doubt, as when a
library has a file that the service has too, the command stays as it is.
"""

import os
import re
import shlex
import shutil
from collections.abc import Mapping
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import Final, NamedTuple
from zipfile import ZipFile, ZipInfo

from odradek.sim.testing.command.java.java_cache import cached, folder_for
from odradek.sim.testing.judging.model import TestedService

CLASS_PATH_OPTIONS: Final = ("-cp", "-classpath", "--class-path")
OPTION_VARIABLES: Final = ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS")
FOREIGN_OPTION: Final = re.compile(
    r"Xshare|Shared|Archive|ClassList|AOT|Compressed|ZGC|agent|bootclasspath|(^|\s)(@|--[\w-]+(\s|$)|-[pm]\b)"
)
"""With such an option the user manages an archive, or ours would not fit, or the next word may be its value."""
LIBRARIES: Final = "BOOT-INF/lib/"
CLASSES: Final = "BOOT-INF/classes/"
MANIFEST: Final = "META-INF/MANIFEST.MF"
OWN_JAR: Final = "classes.jar"
LOADER_SERVICE: Final = "META-INF/services/java.nio.file.spi.FileSystemProvider"
IN_MANY_JARS: Final = re.compile(
    r".*/|module-info\.class|META-INF/(MANIFEST\.MF|(LICENSE|NOTICE).*|services/.*|spring[./-].*|additional-spring-.*)"
)
"""These entries are read from all jars together, or from none, so the order of the jars does not matter."""


class JavaCommand(NamedTuple):
    """This is a command of the form `java OPTIONS -cp CLASS_PATH MAIN ARGUMENTS`."""

    java: str
    """The path of the program."""
    options: list[str]
    libraries: list[str]
    """The jars at the beginning of the class path."""
    rest: list[str]
    """The rest of the class path."""
    main_with_arguments: list[str]

    def text(self, *more_options: str) -> str:
        """Return this command as an entry point."""
        class_path = os.pathsep.join([*self.libraries, *self.rest])
        return shlex.join([self.java, *more_options, *self.options, "-cp", class_path, *self.main_with_arguments])


class _Unpacked(NamedTuple):
    libraries: list[str]
    classes: str
    main: str


def java_command(service: TestedService, environment: Mapping[str, str]) -> JavaCommand | None:
    """Return the command of a service if an archive can serve it. Raises OSError, ValueError and `BadZipFile`."""
    program, *words = shlex.split(service.entry_point)
    directory = Path(service.directory).absolute()
    java = shutil.which(directory / program if os.sep in program else program, path=environment.get("PATH"))
    if os.path.basename(program) != "java" or java is None:
        return None
    class_path = environment.get("CLASSPATH", "")
    options = []
    while len(words) > 1 and words[0].startswith("-") and words[0] != "-jar":
        if (word := words.pop(0)) in CLASS_PATH_OPTIONS:
            class_path = words.pop(0)
        else:
            options.append(word)
    given = [*options, *words[:1], *(environment.get(name, "") for name in OPTION_VARIABLES)]
    if not words or any(map(FOREIGN_OPTION.search, given)):
        return None
    if words[0] == "-jar":
        unpacked = _unpacked(directory / words[1])
        return unpacked and JavaCommand(
            java, options, unpacked.libraries, [unpacked.classes], [unpacked.main, *words[2:]]
        )
    entries = [str(path) for entry in class_path.split(os.pathsep) for path in _expanded(directory / entry)]
    jars = list(takewhile(lambda entry: entry.endswith(".jar") and os.path.isfile(entry), entries))
    return JavaCommand(java, options, jars, entries[len(jars) :], words) if len(jars) > 1 else None


def _expanded(entry: Path) -> list[Path]:
    """The JVM takes the jars of a folder in the order in which the system lists them."""
    if entry.name != "*":
        return [entry]
    return [entry.parent / name for name in os.listdir(entry.parent) if name.lower().endswith(".jar")]


def _unpacked(path: Path) -> _Unpacked | None:
    """Unpack a jar of Spring Boot into one folder of the cache for its libraries, and one for its own classes."""
    with ZipFile(path) as jar:
        checksums = {entry.filename: entry.CRC for entry in jar.infolist()}
        names = [name for name in checksums if re.fullmatch(rf"{LIBRARIES}[^/]+\.jar", name)]
        if not names or any("devtools" in name for name in names) or not (main := _start_class(jar)):
            return None
        folder = folder_for("libraries", [(name, checksums[name]) for name in names])
        cached(folder, partial(_extract, jar, names))
        libraries = [str(folder / os.path.basename(name)) for name in names]
        own = {name: name for name in checksums if name.startswith("META-INF/") and name != LOADER_SERVICE}
        own |= {name.removeprefix(CLASSES): name for name in checksums if name.startswith(CLASSES) and name != CLASSES}
        if _have_any(libraries, {name for name in own if not IN_MANY_JARS.fullmatch(name)}):
            return None
        folder = folder_for("classes", checksums)
        cached(folder, partial(_repack, jar, own))
    return _Unpacked(libraries, str(folder / OWN_JAR), main)


def _start_class(jar: ZipFile) -> str:
    """Return the main class of the service; empty if the manifest asks for more than Spring Boot's usual launcher."""
    manifest = re.sub(r"\r?\n ", "", jar.read(MANIFEST).decode()) if MANIFEST in jar.namelist() else ""
    main = re.search(r"(?m)^Start-Class: (\S+)", manifest)
    has_launcher = re.search(r"(?m)^Main-Class: \S+\.JarLauncher\b", manifest)
    return (
        main[1] if main and has_launcher and not re.search(r"(?m)^(Add-|Class-Path|Launcher-Agent)", manifest) else ""
    )


def _extract(jar: ZipFile, names: list[str], folder: Path) -> None:
    for name in names:
        (folder / os.path.basename(name)).write_bytes(jar.read(name))


def _repack(jar: ZipFile, names: dict[str, str], folder: Path) -> None:
    """Write a jar with some entries of another. `names` has the old name of each new one."""
    with ZipFile(folder / OWN_JAR, "w") as classes:
        for name, old_name in names.items():
            classes.writestr(ZipInfo(name), jar.read(old_name))


def _have_any(jars: list[str], names: set[str]) -> bool:
    for path in jars:
        with ZipFile(path) as jar:
            if not names.isdisjoint(jar.namelist()):
                return True
    return False
