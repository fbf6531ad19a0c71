"""This module runs SeaweedFS as an S3 server for tests, and a proxy that makes it fail.

Invariant: every listener is on the loopback address, and the settings for a node always have keys and an endpoint.
"""

import http.client
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from random import Random

from odradek.io.broker.objects.opening import open_store
from odradek.io.broker.objects.store import StoreFailure
from odradek.io.testing import held_port
from tests.support.loopback_server import LoopbackServer, QuietHandler
from tests.support.peers import cached, run, unavailable

PACKAGE = Path(__file__).with_name("seaweed.txt")
KEY_ID, KEY_SECRET = "id-of-the-tests", "secret-of-the-tests"
BUCKET = "tests"
START_S = 120
DOWNLOAD_S = 480


def program() -> str:
    """`weed` of the PATH, or else that of conda-forge.  Skips the test if there is no micromamba to install it."""
    if found := shutil.which("weed"):
        return found

    def install(into: Path) -> None:
        if not shutil.which("micromamba"):
            unavailable("needs weed (SeaweedFS) on PATH, or micromamba to install it from conda-forge")
        with tempfile.TemporaryDirectory() as home:
            prefixes = ("--root-prefix", f"{home}/root", "--prefix", f"{home}/weed")
            run(
                ["micromamba", "create", "-qy", *prefixes, "-c", "conda-forge", PACKAGE.read_text().strip()], DOWNLOAD_S
            )
            shutil.copy(f"{home}/weed/bin/weed", into)

    return str(cached("seaweedfs", [PACKAGE], install) / "weed")


def settings(port: int, prefix: str) -> dict[str, str]:
    """Return the settings of a node whose bucket is served at this port."""
    return {
        "remote.storage.url": f"s3://{BUCKET}/{prefix}",
        "remote.storage.endpoint": f"http://127.0.0.1:{port}",
        "remote.storage.key.id": KEY_ID,
        "remote.storage.key.secret": KEY_SECRET,
    }


@contextmanager
def seaweed(warm: bool = True) -> Iterator[int]:
    """A server with an empty bucket; yields its port.  Unless it is `warm`, puts may wait during its first 15 s."""
    weed = program()
    with ExitStack() as stack:
        home = stack.enter_context(tempfile.TemporaryDirectory(prefix="weed-"))
        log = stack.enter_context(open(f"{home}/log", "w"))
        user = {"name": "tests", "actions": ["Admin"], "credentials": [{"accessKey": KEY_ID, "secretKey": KEY_SECRET}]}
        Path(home, "users.json").write_text(json.dumps({"identities": [user]}))
        names = [f"{part}.port{kind}" for part in PARTS for kind in ("", ".grpc")]
        ports = {name: stack.enter_context(held_port()).getsockname()[1] for name in names}
        for name, port in ports.items():
            stack.callback(Path(f"/tmp/seaweedfs-{name.partition('.')[0]}-grpc-{port}.sock").unlink, missing_ok=True)

        command = [weed, "server", *OPTIONS, *(f"-{name}={port}" for name, port in ports.items())]
        command += [f"-dir={tempfile.mkdtemp(dir=home)}", f"-s3.config={home}/users.json"]
        command += [f"-{part}.localSocket={home}/{part}.sock" for part in ("filer", "s3")]
        variables = os.environ | {"TMPDIR": home}
        server = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log, cwd=home, env=variables))
        stack.callback(server.kill)
        serves = _serves(server, ports["s3.port"], puts=3 if warm else 1)
        assert serves, f"SeaweedFS does not start:\n{Path(log.name).read_text()[-3000:]}"
        yield ports["s3.port"]


PARTS = ("master", "volume", "filer", "s3")
OPTIONS = (
    *("-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.ip.bind=127.0.0.1", "-s3.port.iceberg=0"),
    *(
        "-master.telemetry=false",
        "-master.peers=none",
        "-master.volumeSizeLimitMB=1024",
        "-volume.max=100",
        "-volume.minFreeSpace=0",
    ),
)


def _serves(server: subprocess.Popen[bytes], port: int, puts: int) -> bool:
    """Wait until the server accepts puts, and return whether it did in time.

    The puts come from a process of their own.  The S3 library starts threads at its first use, and keeps them.  If the
    caller is in a private network, they would stay there, and later tests of this process could not connect.
    """
    command = [sys.executable, "-m", "tests.support.seaweed", str(port), str(puts)]
    until = time.monotonic() + START_S
    with subprocess.Popen(command, cwd=Path(__file__).parents[2]) as probe:
        while probe.poll() is None and server.poll() is None and time.monotonic() < until:
            time.sleep(0.05)
        probe.kill()
    return probe.returncode == 0


def _put_until_accepted(port: int, puts: int) -> bool:
    """Return whether the server accepted this many puts in a row in time. The first put creates the bucket. One of the
    next waits until the server has volumes, for about 15 s."""
    store = open_store(settings(port, "probe"), 10_000)
    until = time.monotonic() + START_S
    while time.monotonic() < until:
        with suppress(StoreFailure):
            for number in range(puts):
                store.put(str(number), iter([b"x"]), 1)
            return True
        time.sleep(0.1)
    return False


class Proxy(LoopbackServer):
    """This proxy forwards requests to the server at `upstream_port`, and injects faults.

    `shares` gives the probability of each fault: `delay` forwards the request after up to `delay_s`, `busy` responds
    with 503, `deny` responds with 403, `drop` closes the connection, and `lose` forwards the request and closes the
    connection without the response. `counts` has how often each happened. While `withholds` is true, all requests for
    records get 503.
    """

    def __init__(self, upstream_port: int, seed: int = 0) -> None:
        super().__init__(_ProxyHandler)
        self.upstream_port = upstream_port
        self.shares: dict[str, float] = {}
        self.delay_s = 0.5
        self.counts: Counter[str] = Counter()
        self.withholds = False
        self.rng = Random(seed)

    def draw_behaviour(self) -> str:
        drawn = self.rng.random()
        for name, share in self.shares.items():
            if (drawn := drawn - share) < 0:
                return name
        return "pass"


class _ProxyHandler(QuietHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Proxy

    def do_GET(self) -> None:
        size = int(self.headers.get("Content-Length", 0))
        body, behaviour = self.rfile.read(size), self.server.draw_behaviour()
        if self.server.withholds and self.command == "GET" and self.path.endswith(".log"):
            behaviour = "busy"
        self.server.counts[behaviour] += 1
        if behaviour == "drop" or len(body) < size:
            self.close_connection = True
        elif behaviour == "deny":
            self._respond(403, [], f"<Error><Code>InvalidAccessKeyId</Code><Id>{KEY_ID}</Id></Error>".encode())
        elif behaviour == "busy":
            self._respond(503, [], b"<Error><Code>SlowDown</Code></Error>")
        else:
            time.sleep(self.server.rng.random() * self.server.delay_s if behaviour == "delay" else 0)
            link = http.client.HTTPConnection("127.0.0.1", self.server.upstream_port, timeout=60)
            try:
                link.request(self.command, self.path, body, dict(self.headers))
                response = link.getresponse()
                data = response.read()
            finally:
                link.close()
            if behaviour == "lose":
                self.close_connection = True
            else:
                self._respond(response.status, response.getheaders(), data)

    do_PUT = do_POST = do_DELETE = do_GET

    def _respond(self, status: int, headers: list[tuple[str, str]], body: bytes) -> None:
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in ("content-length", "transfer-encoding", "connection"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    sys.exit(0 if _put_until_accepted(port=int(sys.argv[1]), puts=int(sys.argv[2])) else 1)
