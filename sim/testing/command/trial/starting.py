"""This module starts the services of one run, and waits until they are ready for their input.

Its methods raise `PromiseBroken` with the rule `SETUP` if a service cannot start.
"""

import asyncio
import re
import time
from collections import Counter
from collections.abc import Sequence
from typing import Final

from odradek.sim.testing.command.journeys.requests import servers_of, steps_of
from odradek.sim.testing.command.journeys.rows import server_of
from odradek.sim.testing.command.profile.pacing import POLL_S
from odradek.sim.testing.command.profile.profile import Profile
from odradek.sim.testing.command.profile.progress import Progress
from odradek.sim.testing.judging.model import SETUP, ServiceTest, TestedService
from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.observed import Event, named, program_of_life
from odradek.sim.testing.scenarios.world import Controls, PromiseBroken, World
from odradek.sim.testing.services.service import Service, program_of
from odradek.sim.testing.services.stage import Launch

START_S: Final = 120.0
"""The time that a migration may take, and that a service may take until it fetches or listens."""
HEALTHY_S: Final = 30.0
"""A service that neither listens nor joins a group counts as healthy after this time."""
JOIN_S: Final = 60.0
STABLE_S: Final = 5.5
"""A group without a change for this long is stable: its members send a heartbeat at least every five seconds."""
STARTS_MAX: Final = 4
REFUSED_LOGINS_MAX: Final = 20
UNSUPPORTED_ATTEMPTS_MAX: Final = 3
"""Some clients try an old version once or twice, to find out what the broker has."""
PATH_NAME: Final = re.compile(r"\{(home|ca|truststore)\}")
"""In the value of a variable, these stand for paths that differ from run to run."""


def instances_of(world: World) -> dict[str, list[Service]]:
    """Return the instances of each service, by the name that they share."""
    instances: dict[str, list[Service]] = {}
    for instance in world.services:
        instances.setdefault(program_of_life(instance.name), []).append(instance)
    return instances


def the_service(test: ServiceTest, name: str) -> str:
    """Return what a message calls a service. The only service of a test needs no name."""
    return f"the service {name}" if len(test.services) > 1 else "the service"


def check_versions(events: Sequence[Event]) -> None:
    """Raise `PromiseBroken` if a client insists on a version of a request that the broker lacks."""
    attempts = Counter((event.who, event.text) for event in events if event.kind == observed.UNSUPPORTED)
    for (life, text), count in attempts.most_common(1):
        if count >= UNSUPPORTED_ATTEMPTS_MAX:
            advice = "Kafka 4 has removed the oldest versions (KIP-896). Update the client, or its settings"
            raise PromiseBroken(f"{SETUP}: {life} {text}. {advice}")


class Starter:
    """A starter runs the migrations, and starts the instances of all services."""

    def __init__(self, test: ServiceTest, profile: Profile, world: World, controls: Controls) -> None:
        self._test = test
        self._profile = profile
        self._world = world
        self._client = controls.client
        self._stage = controls.stage
        self._observed = controls.stage.observed
        controls.stage.calls.services = [service.name for service in test.services]

    async def migrate(self) -> None:
        """Run the migration of each service that has one."""
        for service in self._test.services:
            if service.migration:
                await self._migrate(service, service.migration)

    async def start(self, suffix: str) -> None:
        """Start the instances, and return when they take every input. `suffix` is added to their host names."""
        for topic in dict.fromkeys(topic for partitions in self._profile.groups.values() for topic, _ in partitions):
            if topic not in self._test.topics:
                await self._world.create_topic(topic, self._test.partitions_of(topic))
        for group, partitions in (*self._profile.groups.items(), *self._profile.further_partitions.items()):
            await self._client.commit(group, dict.fromkeys(partitions, 0))
        for service in self._test.services:
            await self._wait_until_healthy([name + suffix for name in service.healthy_dependencies])
            for _ in range(service.instances):
                instance = self._world.spawn(
                    service.entry_point,
                    name=service.name + suffix,
                    env=self._environment(service),
                    cwd=service.directory,
                    traced=self._test.traced,
                )
                instance.always_restarts = True
                self._stage.add_host(service.name, instance.name)
        deadline = time.monotonic() + START_S
        while obstacle := self._unready():
            self._check_starts()
            if time.monotonic() >= deadline:
                raise PromiseBroken(f"{SETUP}: {obstacle}")
            await asyncio.sleep(POLL_S)

    async def wait_for_stable_groups(self) -> None:
        """Wait until all instances have joined. A rebalance would be a fault, and would show in the references."""
        changes = Progress()
        deadline = time.monotonic() + JOIN_S
        while len(self._world.services) > 1 and time.monotonic() < deadline:
            steps = [event for event in self._observed.events if event.kind in (observed.JOIN_SENT, observed.ASSIGNED)]
            is_joining = observed.JOIN_SENT in {event.who: event.kind for event in steps}.values()
            self._check_starts()
            if changes.idle_s((len(steps), self._listening())) >= STABLE_S and not is_joining:
                return
            await asyncio.sleep(1)

    async def _wait_until_healthy(self, names: list[str]) -> None:
        """Wait until each instance of these services listens at a port, or has got its assignment in a group."""
        instances = [instance for name in names for instance in instances_of(self._world).get(name, [])]
        deadline = time.monotonic() + HEALTHY_S
        while not all(map(self._is_healthy, instances)) and time.monotonic() < deadline:
            self._check_starts()
            await asyncio.sleep(POLL_S)

    def _is_healthy(self, instance: Service) -> bool:
        members = {event.who for event in self._observed.events if event.kind == observed.ASSIGNED}
        return instance.life in members or self._stage.is_listening(instance.name)

    def _listening(self) -> dict[str, list[str]]:
        """Return the instances that listen for each route of the input."""
        return {step.route: list(servers_of(self._stage, step)) for step in steps_of(self._test)}

    def _unready(self) -> str:
        """Return the description of an input that no service takes yet; empty if there is none."""
        positions = self._observed.clients.positions
        wanted = {(record.topic, record.partition) for record in self._test.inputs if record.topic in self._test.topics}
        if unread := sorted(wanted - positions.keys()):
            read = ", ".join(map(named, sorted(positions)[:6])) or "nothing"
            text = f"the service has not fetched {named(unread[0])} after {START_S:g} s. It fetches {read}"
            return f"{text}. Check --topic and --partitions"
        for route, instances in self._listening().items():
            if not instances:
                advice = "Its host must be localhost or the name of a service, and its port one that the service opens"
                return f"no service listens for {route} after {START_S:g} s. {advice}"
        for name, table in self._test.tables.items():
            if not server_of(self._world, table).clients:
                return f"no service has connected to the store of {name} after {START_S:g} s. Check its URL"
        return ""

    def _check_starts(self) -> None:
        check_versions(self._observed.events)
        for name, instances in instances_of(self._world).items():
            if all(instance.lives >= STARTS_MAX for instance in instances):
                verb = "crashes" if instances[0].crashes else "exits"
                raise PromiseBroken(f"{SETUP}: {the_service(self._test, name)} {verb} at every start")
        refused_logins = sum(event.kind == observed.LOGIN_REFUSED for event in self._observed.events)
        if refused_logins >= REFUSED_LOGINS_MAX and not self._observed.clients.groups:
            raise PromiseBroken(f"{SETUP}: the service cannot connect with its settings for TLS or SASL")

    def _environment(self, service: TestedService) -> dict[str, str]:
        return {name: PATH_NAME.sub(self._path, value) for name, value in service.environment.items()}

    def _path(self, name: re.Match[str]) -> str:
        if name[1] == "home":
            return self._world.home
        return self._world.ca_file if name[1] == "ca" else self._world.trust_store

    async def _migrate(self, service: TestedService, command: str) -> None:
        name = f"migration-of-{service.name}" if len(self._test.services) > 1 else "migration"
        launch = Launch(self._environment(service), service.directory, self._test.traced, prepares_files=True)
        process = self._stage.start(name, f"{name}#1", program_of(command, (), service.directory), launch)
        deadline = time.monotonic() + START_S
        while (error := process.ending()) is None:
            if time.monotonic() >= deadline:
                raise PromiseBroken(f"{SETUP}: the command of --migrate has not ended after {START_S:g} s")
            await asyncio.sleep(POLL_S)
        if error:
            self._observed.add(f"{name}#1", observed.CRASH, f"ended with {error}")
            raise PromiseBroken(f"{SETUP}: the command of --migrate has failed")
