"""This module prepares confluent-kafka for simulated time when an application imports it.

The client classes are wrapped at the import, before the application can bind or derive from them. The library itself is
changed only in the fork of a run. So a client that a module creates during its first import works in real time, as it
does in the caller of `simulate`.

Invariant: importing confluent-kafka never fails here. A build that cannot be simulated fails when a run uses a client.
The rest of this package needs Linux, so this module imports it only after it has checked the system.
"""

import platform
import sys
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final

from odradek.sim.testing.network.addresses import Network
from odradek.sim.testing.network.escapes import USE_REAL_TIME
from odradek.sim.testing.network.scheduler import Scheduler

if TYPE_CHECKING:
    from odradek.sim.testing.in_process.librdkafka.builds import Build

EXTENSION: Final = "confluent_kafka.cimpl"
CLIENT_CLASSES: Final = ("Producer", "Consumer", "ShareConsumer", "_AdminClientImpl")
MACHINES: Final = ("x86_64", "aarch64")

_builds: Final[list[Build]] = []
"""The build that was imported before the run, if any."""


def adapt(extension: ModuleType) -> None:
    """Replace the client classes of the extension module, which has just been imported, with subclasses."""
    obstacle = _prepare(extension)
    for name in CLIENT_CLASSES:
        if (original := getattr(extension, name, None)) is not None:
            attributes = _refusing_methods(original, obstacle) if obstacle else _simulated_methods(original)
            attributes |= {"__module__": original.__module__, "__doc__": original.__doc__}
            setattr(extension, name, type(original.__name__, (original,), attributes))


def before_run() -> None:
    """Put librdkafka on simulated time in this fork, if the application has imported it."""
    for build in _builds:
        build.redirect()


def _prepare(extension: ModuleType) -> str:
    """Return the reason why this build cannot be simulated; empty if it can."""
    if sys.platform != "linux" or platform.machine() not in MACHINES or platform.libc_ver()[0] != "glibc":
        return f"that needs Linux with glibc on x86-64 or Arm64, and this is {sys.platform} on {platform.machine()}"
    from odradek.sim.testing.in_process.librdkafka.builds import Build  # noqa: PLC0415 - it can be imported only on Linux
    from odradek.sim.testing.in_process.librdkafka.elf import UnsupportedBuild  # noqa: PLC0415

    try:
        build = Build(extension)
    except UnsupportedBuild as error:
        return f"{error}. Install a current wheel of confluent-kafka from PyPI"
    if Scheduler.active is None:
        _builds.append(build)
    else:
        build.redirect()
    return ""


def _simulated_methods(original: type) -> dict[str, object]:
    from odradek.sim.testing.in_process.librdkafka.clients import simulated_methods  # noqa: PLC0415 - only on Linux

    return simulated_methods(original)


def _refusing_methods(original: Any, obstacle: str) -> dict[str, object]:
    """Return the attributes of a subclass whose instances work only outside of a run."""

    def refuse_in_a_run() -> None:
        if Scheduler.active is not None:
            what = f"used confluent-kafka, which cannot run on simulated time here ({obstacle}): {USE_REAL_TIME}"
            raise Network.active.escapes.escaped(what)

    def initialize(client: object, /, *arguments: object, **keywords: object) -> None:
        refuse_in_a_run()
        original.__init__(client, *arguments, **keywords)

    def get_attribute(client: object, name: str) -> object:
        if not name.startswith("_"):
            refuse_in_a_run()
        return original.__getattribute__(client, name)

    return {"__init__": initialize, "__getattribute__": get_attribute, "__slots__": ()}
