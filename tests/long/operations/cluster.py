"""This module runs the cluster that `odradek cluster init` writes, and the shell commands of its operator.

Its files change only as `secure-cluster.md` says.  Node N is on the host 127.0.0.N, at the ports of a session of
`tests/docs/`.
Invariant: every process that is started here has ended when the `ExitStack` closes.
"""

import json
import os
import signal
import socket
import ssl
import subprocess
import threading
from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from odradek.io.base.properties import read_properties
from odradek.io.broker.startup.process import escaped
from tests.docs.session import Session
from tests.long.operations import manual
from tests.long.operations.judge import Journal, Symptom
from tests.support.scraping import WAIT_S_MAX
from tests.support.waiting import wait_until

PAGE = "secure-cluster.md"
TEST_OPTIONS = (
    "--log-format=json",
    "--log-level=info",
    "--override=auto.leader.rebalance.enable=false",
    "--override=offsets.topic.num.partitions=4",
    "--override=transaction.state.log.num.partitions=4",
)
"""The arguments of each node's start.sh: a log that a program can read, no change of leaders without a procedure that
could explain its symptoms, and fewer partitions for a light load."""
BOTH_ISSUERS = "both-issuers.pem"
NEW_ISSUER = "new-ca"
"""The name of the key and the certificate of the CA to which the cluster changes, without `.key` or `.pem`."""
COMMAND_TIMEOUT_S = 180


class Login(NamedTuple):
    user: str
    password: str
    trust_store: str = "ca.pem"


class CommandFailed(Exception):
    """The message has the command, its exit code and its output."""

    def __init__(self, script: str, exit_code: int, output: str, errors: str) -> None:
        super().__init__(f"`{script}` exited with {exit_code}:\n{output}{errors}")
        self.errors = errors
        """What the command wrote to stderr."""


class Node:
    """One node, with its folder and its process."""

    def __init__(self, node_id: int, folder: Path) -> None:
        self.id = node_id
        self.folder = folder
        self.settings_file = folder / "server.properties"
        self.process: subprocess.Popen[bytes] | None = None
        """None while the node is meant to be stopped."""

    def address(self, listener: str) -> str:
        listeners = read_properties(str(self.settings_file))["advertised.listeners"]
        return dict(entry.split("://") for entry in listeners.split(","))[listener]


class Cluster:
    """The nodes and their files.  Two procedures may use it at once, if only one of them starts and stops nodes."""

    admin: Login
    """The login of the test's own clients.  They trust both issuers throughout, because they may outlast the change."""

    def __init__(self, stack: ExitStack, journal: Journal, log_directory: Path) -> None:
        self._session = Session(stack)
        self._journal = journal
        self._log_directory = log_directory
        self._processes: list[subprocess.Popen] = []
        stack.callback(self._kill_processes)
        self._commands: list[subprocess.Popen] = []
        self._profile = self._session.home / ".config/odradek/profiles/prod.properties"
        self._editing = threading.Lock()
        """Held while a file is edited, because two procedures may change different lines of it."""
        self.directory = self._session.directory
        self.nodes: list[Node] = []
        """The members.  The list is replaced and never changed, so another thread can iterate over it."""
        self.variables = self._session.variables()
        """The operator's environment, in which only the profile names the cluster."""
        del self.variables["ODRADEK_BROKERS"], self.variables["ODRADEK_REGISTRY"]

    # Commands

    def follow(self, page: str, beginning: str, replacements: Mapping[str, object] | None = None) -> str:
        """Run a command of the manual (see `manual.command`), and return its output."""
        return self.run(manual.command(page, beginning, replacements))

    def run_on(self, node: Node, *commands: str) -> None:
        """Run commands as on a node's machine: in its folder, and without the administrator's profile."""
        self.run("; ".join([f"cd prod/{node.folder.name}", "export ODRADEK_PROFILE=", *commands]))

    def run(self, script: str, exit_codes: tuple[int, ...] = (0,)) -> str:
        """Run a shell script, and return its output.  Any other exit code than these raises `CommandFailed`."""
        arguments = ["bash", "-e", "-o", "pipefail", "-c", self._session.checked(script)]
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        self._journal.log(f"$ {script}")
        process = self.spawn(arguments, text=True, **pipes)
        self._commands.append(process)
        output, errors = process.communicate(timeout=COMMAND_TIMEOUT_S)
        self._journal.log(f"exit code {process.returncode} of {script}\n{output}{errors}")
        if process.returncode not in exit_codes:
            raise CommandFailed(script, process.returncode, output, errors)
        return output

    def security(self, login: Login) -> dict[str, str]:
        """Return the settings with which librdkafka, or Odradek's own client, logs in."""
        return {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(self.directory / login.trust_store),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": login.user,
            "sasl.password": login.password,
        }

    def spawn(self, arguments: list[str], **options: object) -> subprocess.Popen:
        """Start a process in a group of its own, which is killed at the end of the run."""
        process = subprocess.Popen(arguments, cwd=self.directory, env=self.variables, start_new_session=True, **options)
        self._processes.append(process)
        return process

    def _kill_processes(self) -> None:
        for process in self._processes:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait(WAIT_S_MAX)

    # Nodes

    def found(self) -> None:
        """Write and start the nodes 1, 2 and 3, and make the CA to which they may change."""
        hosts = {
            "localhost:9092": "node1:9092",
            "localhost:9192": "node2:9092",
            # A session shifts only the ports that a command names.
            "localhost:9292": "node3:9092 --registry-host node1:8081 --console-host node1:8080",
        }
        self.follow(PAGE, "odradek cluster init --dir prod --racks", hosts)
        self.nodes = [self._node(node_id) for node_id in (1, 2, 3)]
        self.start(*self.nodes)
        self.follow(PAGE, "odradek profile use")
        self.follow("secure-clients.md", "cp trial/ca.pem", {"trial": "prod"})
        self.run(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 3650 "
            f"-subj /CN={NEW_ISSUER} -addext keyUsage=keyCertSign -keyout {NEW_ISSUER}.key -out {NEW_ISSUER}.pem; "
            f"cat ca.pem {NEW_ISSUER}.pem > {BOTH_ISSUERS}"
        )
        self.admin = Login("admin", (self.directory / "prod/admin.password").read_text().strip(), BOTH_ISSUERS)

    def add_voter(self, node_id: int) -> Node:
        """Write the folder of the next node.  It shares a rack with the node whose id is lower by three."""
        own = {"localhost:9392": f"node{node_id}:9092 --voter", "a": "abc"[(node_id - 1) % 3]}
        self.follow(PAGE, "odradek cluster init --dir prod --add", own)
        node = self._node(node_id)
        self.nodes = [*self.nodes, node]
        return node

    def _node(self, node_id: int) -> Node:
        return Node(node_id, self.directory / f"prod/node-{node_id}")

    def addresses(self, listener: str) -> str:
        return ",".join(node.address(listener) for node in self.nodes)

    def start(self, *nodes: Node) -> None:
        """Start these nodes, and wait until each reports that it is ready."""
        for node in nodes:
            self._journal.log(f"starting node {node.id}")
            with (
                (self.directory / f"{node.id}.out").open("w") as output,
                (self._log_directory / f"node{node.id}.log").open("a") as log,
            ):
                node.process = self.spawn([str(node.folder / "start.sh"), *TEST_OPTIONS], stdout=output, stderr=log)
        for node in nodes:
            wait_until(lambda node=node: self._is_ready(node), f"node {node.id} to be ready")

    def _is_ready(self, node: Node) -> bool:
        assert node.process.poll() is None, f"node {node.id} has exited with {node.process.returncode} at its start"
        return "ready" in (self.directory / f"{node.id}.out").read_text()

    def stop(self, node: Node) -> None:
        """Stop a node with SIGTERM."""
        process, node.process = node.process, None
        assert process.poll() is None, f"node {node.id} has exited by itself with {process.returncode}"
        self._journal.log(f"stopping node {node.id}")
        process.terminate()
        assert process.wait(WAIT_S_MAX) == 0, f"node {node.id} has exited with {process.returncode} after SIGTERM"

    def warnings(self) -> Iterator[Symptom]:
        """Yield each warning and error that any node has logged."""
        for path in sorted(self._log_directory.glob("node*.log")):
            for line in path.read_text().splitlines():
                if not line.startswith("{"):  # A traceback has no time, and so never has a cause.
                    yield Symptom(0, 0, f"{path.stem}: {line}")
                elif (fields := json.loads(line)).pop("level").lower() != "info":
                    logged_at = datetime.fromisoformat(fields.pop("time")).timestamp()
                    message = fields.pop("message")
                    details = " ".join(f"{name}={value}" for name, value in fields.items())
                    yield Symptom(logged_at, logged_at, f"{path.stem}: {message}: {details}")

    # The operator's edits

    def update_bootstrap_servers(self) -> None:
        """List the present nodes in the files of the nodes, and in the profile."""
        for node in self.nodes:
            self._set(node.settings_file, "controller.quorum.bootstrap.servers", self.addresses("QUORUM"))
            self._set(node.folder / "client.properties", "bootstrap.servers", self.addresses("BROKERS"))
        self._set(self._profile, "bootstrap.servers", self.addresses("CLIENTS"))

    def forget(self, node: Node) -> None:
        """Delete a node's entry in cluster.json."""
        path = self.directory / "prod/cluster.json"
        layout = json.loads(path.read_text())
        layout["nodes"] = [entry for entry in layout["nodes"] if entry["id"] != node.id]
        _replace(path, json.dumps(layout))

    def change_host(self, node: Node, host: str) -> None:
        """Write a node's new host into its listeners, and into cluster.json."""
        old_host = node.address("CLIENTS").partition(":")[0]
        settings = read_properties(str(node.settings_file))
        for name in ("listeners", "advertised.listeners"):
            self._set(node.settings_file, name, settings[name].replace(old_host, host))
        path = self.directory / "prod/cluster.json"
        layout = json.loads(path.read_text())
        (entry,) = [entry for entry in layout["nodes"] if entry["id"] == node.id]
        entry["host"] = host
        _replace(path, json.dumps(layout))

    def _set(self, path: Path, name: str, value: str) -> None:
        with self._editing:
            properties = read_properties(str(path)) | {name: value}
            _replace(path, "".join(f"{key}={escaped(text)}\n" for key, text in properties.items()))

    # Certificates

    def trust(self, file: str) -> None:
        """Replace the trust stores of the nodes, the applications and the profile, and wait for the commands that may
        have read the old one."""
        certificates = (self.directory / file).read_text()
        for folder in (self.directory, *(node.folder for node in self.nodes)):
            _replace(folder / "ca.pem", certificates)
        self._set(self._profile, "ssl.truststore.certificates", certificates)
        for command in self._commands.copy():
            command.wait(COMMAND_TIMEOUT_S)

    def renew_certificates(self) -> None:
        self.follow(PAGE, "odradek cluster init --dir prod --renew")
        self.follow(PAGE, "cp -R prod/renewed")

    def presents_its_certificate(self, node: Node) -> bool:
        """Return whether a new connection to the node gets the certificate in the node's file."""
        host, port = node.address("CLIENTS").split(":")
        context = ssl.create_default_context(cafile=self.directory / BOTH_ISSUERS)
        try:
            with context.wrap_socket(socket.create_connection((host, port), WAIT_S_MAX), server_hostname=host) as link:
                presented = link.getpeercert(binary_form=True)
        except OSError:  # Another procedure has stopped the node.
            return False
        pem = (node.folder / "tls.pem").read_text()
        return presented == ssl.PEM_cert_to_DER_cert(pem[pem.index(ssl.PEM_HEADER) :])


def _replace(path: Path, text: str) -> None:
    """Replace a private file at once, because a node or a command may be reading it."""
    draft = path.with_suffix(".draft")
    draft.touch(mode=0o600)
    draft.write_text(text)
    draft.replace(path)
