"""This module provides Java for tests: jars at the versions that a `pom.xml` in `tests/jvm/` pins, and small programs
of our own."""

import os
import shutil
from collections.abc import Callable
from pathlib import Path

from tests.support.peers import cached, need, run

POMS = Path(__file__).parents[1] / "jvm"
QUICK_START = (
    *("-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"),
    *("-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote"),
)
"""The flags with which a JVM starts fastest. Never measure speed with them."""

COPY_DEPENDENCIES = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
DOWNLOAD_TIMEOUT_S = 900
COMPILE_TIMEOUT_S = 300


def jars(name: str = "kafka") -> str:
    """The class path with the dependencies of `tests/jvm/NAME/pom.xml`.  Skips the test without Java or Maven."""
    need("java", "mvn")
    pom = POMS / name / "pom.xml"

    def download(into: Path) -> None:
        command = ["mvn", "--batch-mode", "--quiet", "-f", pom, COPY_DEPENDENCIES, f"-DoutputDirectory={into}"]
        run([*command, f"-DmarkersDirectory={into / 'markers'}"], DOWNLOAD_TIMEOUT_S)

    return str(cached(f"jars-{name}", [pom], download) / "*")


def compiled(*sources: Path, using: str = "kafka") -> str:
    """Compile these Java files, and return a class path with their classes and the jars of `using`."""
    need("java", "javac", "mvn")
    libraries = jars(using)

    def build(into: Path) -> None:
        flags = [f"-J{flag}" for flag in QUICK_START]
        run(["javac", *flags, "-proc:none", "-cp", libraries, "-d", into, *sources], COMPILE_TIMEOUT_S)

    classes = cached(f"classes-{sources[0].stem}", [*sources, POMS / using / "pom.xml"], build)
    return os.pathsep.join((str(classes), libraries))


def archived(name: str, jars: list[str], list_classes: Callable[[str], object]) -> str:
    """Return the flag for a class-data archive of these jars, which is made on the first call. `list_classes` must run
    a JVM with the flag that it is given."""

    def archive(into: Path) -> None:
        list_classes(f"-XX:DumpLoadedClassList={into}/list")
        files = f"-XX:SharedClassListFile={into}/list", f"-XX:SharedArchiveFile={into}/archive"
        run(["java", "-Xshare:dump", *files, *QUICK_START, "-cp", os.pathsep.join(jars)], COMPILE_TIMEOUT_S)

    folder = cached(f"archive-{name}", [Path(shutil.which("java") or "java")], archive)
    return f"-XX:SharedArchiveFile={folder}/archive"


def java(class_path: str, main: str, *arguments: object, flags: tuple[str, ...] = (), quick: bool = True) -> list[str]:
    """The command that runs the class `main`; if `quick`, with QUICK_START."""
    return ["java", *(QUICK_START if quick else ()), *flags, "-cp", class_path, main, *map(str, arguments)]
