"""This module performs the runs of `sim service --real`, one after the other, each on a new real cluster.

It imports from `odradek.io` to start the nodes, which `.importlinter` declares as an exception.
"""

import asyncio
import os
import socket
import tempfile
import warnings
from collections.abc import Callable, Generator, Sequence
from functools import partial
from urllib.parse import urlsplit

from odradek.io.testing import Cluster, SettingWarning
from odradek.sim.plans.plan import PORT
from odradek.sim.testing.command.campaign import Plan
from odradek.sim.testing.command.journeys.requests import steps_of
from odradek.sim.testing.command.setup.isolation import reach_in_real_time
from odradek.sim.testing.network.addresses import LOCALHOST, parse_endpoint
from odradek.sim.testing.real.relay import HOST
from odradek.sim.testing.real.relayed_stage import RELAYED_FAULTS, RelayedStage
from odradek.sim.testing.real.stage import in_real_time
from odradek.sim.testing.real.warden import Warden
from odradek.sim.testing.running.search import Findings, Search
from odradek.sim.testing.running.simulation import PROGRESS_S
from odradek.sim.testing.scenarios.http_stand_in import address_of
from odradek.sim.testing.scenarios.runs import Run, Scenario, Setup
from odradek.sim.testing.scenarios.world import World


class RealRunner:
    """This `search.ClusterRunner` works in real time. `tick` is the argument of `search_in_child`."""

    scenario: Scenario
    can_repeat = False

    def __init__(self, setup: Setup, tick: Callable[[int], object]) -> None:
        self.setup = setup
        self._tick = tick

    def results(self, runs: Sequence[Run]) -> Generator[Run]:
        for run in runs:
            self._tick(0)
            scenario = partial(self._with_ticks, partial(self.scenario, **run.arguments), len(run.faults))
            yield in_real_time(scenario, self.setup, run, Cluster, RelayedStage)

    async def _with_ticks(self, scenario: Scenario, faults: int, world: World) -> None:
        def tick() -> None:
            self._tick(min(faults, world.faults_struck()))
            asyncio.get_running_loop().call_later(PROGRESS_S, tick)

        asyncio.get_running_loop().call_soon(tick)
        await scenario(world)


def search_in_real_time(
    plan: Plan,
    search: Search,
    show: Callable[[str], object],
    publish: Callable[[Findings], object],
    tick: Callable[[int], object],
) -> Findings:
    """Perform a campaign. Raises ValueError for options that cannot work in real time."""
    kinds = tuple(kind for kind in search.setup.kinds if kind in RELAYED_FAULTS)
    if search.setup.kinds and not kinds and not plan.aimed_kinds:
        raise ValueError(f"--real has only these faults: {', '.join(RELAYED_FAULTS)}")
    test = plan.full.test
    addresses = test.cluster_addresses or [f"{LOCALHOST}:{PORT}"]
    urls = filter(None, (test.registry_url, *(reply.origin for reply in test.replies)))
    for address in addresses:
        _check_free(address, "--cluster-address")
    for address in (*map(address_of, urls), *test.refused_addresses, *test.mail_servers):
        _check_free(address, "its option")
    for address in dict.fromkeys(f"{store.url.host}:{store.url.port}" for store in test.stores if store.url):
        _check_free(address, "its option. If a server runs there already, name it as the `server` of the store")
    for port in dict.fromkeys(urlsplit(step.url).port or 80 for step in steps_of(test)):
        _check_free(f"{LOCALHOST}:{port}", "--post")
    if test.spare_requests and len(test.services) == 1 and test.services[0].instances > 1:
        raise ValueError("with --real, only one instance can listen at the port of --post: give --instances 1")
    show(f"warning: {reach_in_real_time(test)}")
    show(f"in real time, with these faults: {', '.join(dict.fromkeys((*kinds, *plan.aimed_kinds))) or 'none'}")
    setup = search.setup._replace(kinds=kinds)
    with (
        tempfile.TemporaryDirectory(prefix="odradek-stores-") as directory,
        Warden(directory),
        warnings.catch_warnings(action="ignore", category=SettingWarning),
    ):  # The command has shown them.
        small, full = (
            size._replace(test=size.test._replace(cluster_addresses=addresses, shared_directory=directory))
            for size in (plan.small, plan.full)
        )
        plan = plan._replace(small=small, full=full)
        return plan.perform(RealRunner(setup, tick), search._replace(setup=setup), show, publish)


def _check_free(address: str, option: str) -> None:
    """Raise ValueError unless the test can listen at an address. The service would otherwise reach a real server."""
    host, port = parse_endpoint(address)
    advice = f"give a free port of localhost to the service and to {option}"
    if host not in (LOCALHOST, HOST):
        raise ValueError(f"with --real, the service would reach the real {address}: {advice}")
    try:
        socket.create_server((HOST, port)).close()
    except OSError as error:
        raise ValueError(f"--real cannot listen on {address} ({os.strerror(error.errno or 0)}): {advice}") from None
