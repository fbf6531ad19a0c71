"""This module gives a test its two sizes: a small one for the first verdict, and the full one for the random seeds.

Invariant: an option that the user has given, on the command line or in a system file, holds in both sizes.
"""

from typing import Final, NamedTuple

from odradek.sim.service_options import Url
from odradek.sim.testing.command.setup.mechanism import with_commands
from odradek.sim.testing.command.setup.options import service_test
from odradek.sim.testing.command.setup.system import FULL, System
from odradek.sim.testing.judging.model import ServiceTest, TestedService

SMALL: Final = {"nodes": 1, "instances": 1, "default_count": 60, "seconds": 5}
"""What replaces `system.FULL` in the small size."""


class Size(NamedTuple):
    """This is a test in one size, with the number of nodes of its cluster."""

    test: ServiceTest
    nodes: int

    def with_services(self, services: list[TestedService]) -> Size:
        """Return this size with other services."""
        return self._replace(test=self.test._replace(services=services))

    def with_commands(self, commands: dict[str, str]) -> Size:
        """Return this size with other commands for the services that have these names."""
        services = self.test.services
        return self.with_services(
            [own._replace(entry_point=commands.get(own.name, own.entry_point)) for own in services]
        )

    def traced(self) -> Size:
        """Return this size with Python commands as traced processes."""
        services = list(map(with_commands, self.test.services))
        return self._replace(test=self.test._replace(traced=True, services=services))


def sizes_of(system: System) -> tuple[Size, Size]:
    """Return the small and the full size. Raises ValueError for options that cannot work."""
    takes_requests = system.before or any(isinstance(source.destination, Url) for source in system.sources)
    shares_ports = system.options.real and (takes_requests or len(system.services) > 1)
    full = _size(system, FULL | {"instances": 1} if shares_ports else FULL)  # Only one can listen at a real port.
    small = _size(system, SMALL)
    if len(small.test.inputs) == len(full.test.inputs):  # With the same schedule, they share their references.
        small = small._replace(test=full.test._replace(services=small.test.services))
    return small, full


def _size(system: System, defaults: dict[str, int]) -> Size:
    return Size(service_test(system, defaults), system.options.nodes or defaults["nodes"])
