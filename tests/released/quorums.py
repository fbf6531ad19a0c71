"""The samples of format 9 whose directories say something about their quorum.

* `cluster-converted`: three fixed voters that have become a dynamic quorum, with records in `TOPIC`.
* `single-marked`: a directory that was formatted with `--no-initial-controllers`, and has waited once.
* `single-halted`: a single node with records in `TOPIC`, which release 0.9.0 has halted when it met two empty nodes
  with its cluster id.  No later release can write this sample.
"""

import subprocess
from contextlib import closing
from pathlib import Path

from odradek.io.testing import Broker, Cluster, held_port
from tests.released.contents_2 import command
from tests.released.exported import TOPIC, produce
from tests.released.held_records import ODRADEK
from tests.support.waiting import BOUND_S, wait_until

CONVERTED, MARKED, HALTED = "cluster-converted", "single-marked", "single-halted"
RECORD_COUNT = 10
FIRST_PORT = 19_290
"""A dynamic quorum stores the addresses of its voters, so `converted_cluster` needs the six ports from this one on."""
WAITS = "this node founds no quorum"


def converted_cluster(home: Path) -> Cluster:
    """The nodes of `CONVERTED`, not started."""
    return Cluster(home=str(home), base_port=FIRST_PORT)


def lone_controller(home: Path, port: int) -> Broker:
    """The node of `MARKED` or `HALTED`, not started. Its settings name no other controller."""
    config = {
        "node.id": "1",
        "controller.listener.names": "CONTROLLER",
        "listeners": f"CONTROLLER://127.0.0.1:{port}",
        "controller.quorum.bootstrap.servers": f"127.0.0.1:{port}",
    }
    return Broker(home=str(home), config=config)


def _fill(servers: str) -> None:
    command(servers, "topic", "create", TOPIC, "-c", "retention.ms=-1")
    produce(servers, 0, range(RECORD_COUNT))


def write_converted(home: Path) -> list[str]:
    """Write the sample into `home`, and return the folders there that belong to it."""
    with converted_cluster(home) as cluster:
        _fill(cluster.bootstrap_servers)
        command(cluster.bootstrap_servers, "cluster", "upgrade", "kraft.version=1")
        cluster.stop()
    return [f"{Path(node.home).name}/data" for node in cluster.nodes]


def write_marked(home: Path) -> list[str]:
    """Write the sample into `home`, and return the folders there that belong to it."""
    with held_port() as held, closing(lone_controller(home, held.getsockname()[1])) as node:
        file = Path(node.home, "format.properties")
        settings = node.config | {"log.dirs": node.data_dir, "process.roles": "controller"}
        file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        options = ["--config", str(file), "--cluster-id", "c2luZ2xlLW1hcmtlZC0wOQ", "--no-initial-controllers"]
        subprocess.run([*ODRADEK, "format", *options], check=True, timeout=BOUND_S)
        node.launch()
        wait_until(lambda: WAITS in node.log(), "the note of the node")
    return ["data"]


def write_halted(home: Path) -> list[str]:
    """Write the sample into `home`, and return the folders there that belong to it."""
    with closing(Cluster()) as cluster:
        cluster.start()
        cluster.nodes[0].kill()
        port = int(cluster.nodes[0].config["listeners"].rpartition(":")[2])
        for node in cluster.nodes[1:]:
            node.pause()
        with closing(lone_controller(home, port)) as single:
            Path(single.data_dir).mkdir()
            identity = Path(cluster.nodes[0].data_dir, "meta.properties").read_text()
            Path(single.data_dir, "meta.properties").write_text(identity)
            single.start()
            _fill(single.bootstrap_servers)
            for node in cluster.nodes[1:]:
                node.resume()
            wait_until(lambda: single.exit_code is not None, "the halt of the single node")
    return ["data"]
