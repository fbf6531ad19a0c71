"""An operator replaces every node, one at a time, and the programs that were started before keep working.

The registries, the console and the lag monitor get no request until the last node of their settings is gone, so most of
their clients are used for the first time then.  A failure names a directory with the logs of all processes.
"""

import re
import ssl
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

import httpx
import pytest

from odradek.io.web.registry.client import RegistryClient
from tests.io.web.registry.schema_kit import numbered
from tests.long.operations.cluster import PAGE, Cluster
from tests.long.operations.deployment import Deployment
from tests.long.operations.judge import Journal
from tests.long.operations.procedures import commission, decommission
from tests.support.peers import need
from tests.support.waiting import BOUND_S, wait_until

HEALTHY = 'odradek_health_status{status="healthy"} 1'


class Service(NamedTuple):
    url: str
    trust_store: str
    process: subprocess.Popen

    def page(self, path: str) -> str:
        trust = ssl.create_default_context(cafile=self.trust_store)
        return httpx.get(f"{self.url}/{path}", timeout=BOUND_S, verify=trust, trust_env=False).raise_for_status().text


def start(cluster: Cluster, log: Path, *command: str) -> Service:
    """Start a command that serves HTTP.  The URL has the administrator's login, because the registry and the console
    admit only users of the cluster."""
    with log.open("w") as output:
        process = cluster.spawn(list(command), stdout=output, stderr=subprocess.STDOUT)

    def ready_line() -> re.Match[str] | None:
        assert process.poll() is None, log.read_text()
        return re.search(r"ready on (https?://[\d.:]+)", log.read_text())

    url = wait_until(ready_line, f"{log.stem} to be ready")[1]
    login = f"{cluster.admin.user}:{cluster.admin.password}"
    return Service(url.replace("//", f"//{login}@"), str(cluster.directory / "ca.pem"), process)


def start_registries(cluster: Cluster, log_directory: Path) -> list[Service]:
    """Start the registry, and a second instance on the next port.  The first has the lower URL, so it leads."""
    first = start(cluster, log_directory / "registry1.log", "prod/registry/start.sh")
    address = f"127.0.0.1:{urlsplit(first.url).port + 1}"
    options = ("--listen", address, "--advertise", f"https://{address}")
    return [first, start(cluster, log_directory / "registry2.log", "prod/registry/start.sh", *options)]


def check_registries(leader: Service, standby: Service) -> None:
    registry = RegistryClient(standby.url, ca=standby.trust_store)
    assert registry.register("orders-value", numbered(1)) == 1
    leader.process.terminate()
    leader.process.wait(BOUND_S)
    assert registry.register("orders-value", numbered(2)) == 2


def check_monitor(monitor: Service) -> None:
    """Check the pages that the console and the lag monitor both have.  Only the new nodes know the topic `late`."""
    wait_until(lambda: 'topic="late"' in monitor.page("metrics"), "the new topic in the metrics", pause_s=0.5)
    wait_until(lambda: HEALTHY in monitor.page("health/metrics"), "a healthy cluster", pause_s=0.5)


@pytest.mark.timeout(1500)
def test_running_programs_survive_the_replacement_of_every_node(tmp_path):
    need("openssl", "java", "javac", "mvn")
    with ExitStack() as stack:
        journal = Journal(stack.enter_context((tmp_path / "journal.log").open("w")))
        deployment = Deployment(stack, journal, tmp_path)
        cluster = deployment.cluster
        with deployment.noting_failure():
            deployment.set_up()
            cluster.follow(PAGE, "odradek apply", {"prod/teams.yaml --execute": "--execute"})
            registries = start_registries(cluster, tmp_path)
            console = start(cluster, tmp_path / "console.log", "prod/console/start.sh")
            lag = start(cluster, tmp_path / "lag.log", "odradek", "lag", "--listen", "127.0.0.1:0")
            with deployment.running():
                for old_node in cluster.nodes:
                    commission(deployment, node_id=cluster.nodes[-1].id + 1)
                    decommission(deployment, old_node)
                    deployment.wait_for_ledgers()
            assert [node.id for node in cluster.nodes] == [4, 5, 6]

            cluster.run("odradek topic create late; echo after-the-replacement | odradek produce late")
            check_registries(*registries)
            assert "after-the-replacement" in console.page("messages?topic=late")
            check_monitor(console)
            check_monitor(lag)
        journal.symptoms += cluster.warnings()

    if problems := journal.verdict(procedures=()):
        pytest.fail("\n".join([f"The logs are in {tmp_path}", *problems]), False)
