"""This module runs a secured cluster, and the shell commands of its operator.

A node's file is that of `cluster.md`, with `SECURED_SETTINGS`.  The operator has issuers of their own, as in `tls.md`.
All addresses are in 127.0.0.0/8, at the ports of a session of `tests/docs/`.
Invariant: every process that is started here has ended when the `ExitStack` closes.
"""

import json
import os
import shlex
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

from tests.docs.session import Session
from tests.long.operations import manual
from tests.long.operations.judge import Journal, Symptom
from tests.support.scraping import WAIT_S_MAX
from tests.support.waiting import wait_until

FIRST_HOST = "127.0.0.1"
OTHER_HOST = "127.0.0.2"
"""The host to which a node moves.  Each certificate names both hosts."""
OLD_ISSUER = "ca2025"
NEW_ISSUER = "ca2026"
FIXED_VOTERS = "controller.quorum.voters"
BOOTSTRAP_SERVERS = "controller.quorum.bootstrap.servers"
TEST_SETTINGS = {
    "logger.format": "json",
    "logger.level": "info",
    "auto.leader.rebalance.enable": "false",
    "offsets.topic.num.partitions": "4",
    "transaction.state.log.num.partitions": "4",
}
"""All that differs from the manual's files: a log that a program can read, no change of leaders without a procedure
that could explain its symptoms, and fewer partitions for a light load."""
SECURED_SETTINGS = """\
node.id={node}
log.dirs=data-{node}
listeners=CLIENTS://127.0.0.1:909{node},BROKERS://127.0.0.1:919{node},QUORUM://127.0.0.1:929{node}
listener.security.protocol.map=CLIENTS:SASL_SSL,BROKERS:SSL,QUORUM:SSL
inter.broker.listener.name=BROKERS
controller.listener.names=QUORUM
ssl.key.location={node}.key
ssl.certificate.location={node}.crt
ssl.truststore.location=ca.pem
ssl.client.auth=required
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:CN=node;User:admin
"""
NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
COMMAND_TIMEOUT_S = 180


class Login(NamedTuple):
    user: str
    password: str
    trust_store: str = "ca.pem"


ADMIN = Login("admin", "admin-secret", "both-issuers.pem")
"""The operator trusts both issuers throughout, because a command may outlast their change."""


class CommandFailed(Exception):
    """The message has the command, its exit code and its output."""

    def __init__(self, script: str, exit_code: int, output: str, errors: str) -> None:
        super().__init__(f"`{script}` exited with {exit_code}:\n{output}{errors}")
        self.errors = errors
        """What the command wrote to stderr."""


class Node:
    """One node, with its settings and its process."""

    def __init__(self, node_id: int, settings: dict[str, str]) -> None:
        self.id = node_id
        self.settings = settings
        self.process: subprocess.Popen[bytes] | None = None
        """None while the node is meant to be stopped."""
        self.certificate_lock = threading.Lock()
        """Held while the key and the certificate are replaced, and during a start, which needs a matching pair."""

    @property
    def file(self) -> str:
        return f"node{self.id}.properties"

    def address(self, listener: str) -> str:
        return dict(entry.split("://") for entry in self.settings["listeners"].split(","))[listener]


class Cluster:
    """The nodes and their files.  Two procedures may use it at once, if only one of them starts and stops nodes."""

    def __init__(self, stack: ExitStack, journal: Journal, log_directory: Path) -> None:
        self._session = Session(stack)
        self._journal = journal
        self._log_directory = log_directory
        self._processes: list[subprocess.Popen] = []
        stack.callback(self._kill_processes)
        self.directory = self._session.directory
        self.nodes: list[Node] = []
        """The members.  The list is replaced and never changed, so another thread can iterate over it."""
        self.issuer = OLD_ISSUER
        """The issuer of the next certificate."""
        self.variables = self._session.variables() | {
            "ODRADEK_SSL_TRUSTSTORE_LOCATION": ADMIN.trust_store,
            "ODRADEK_SASL_USERNAME": ADMIN.user,
            "ODRADEK_SASL_PASSWORD": ADMIN.password,
            "ADMIN": ADMIN.password,
        }
        """The operator's environment."""

    # Commands

    def follow(self, page: str, beginning: str, replacements: Mapping[str, object] | None = None) -> str:
        """Run a command of the manual (see `manual.command`), and return its output."""
        return self.run(manual.command(page, beginning, replacements))

    def run(self, script: str, exit_codes: tuple[int, ...] = (0,)) -> str:
        """Run a shell script, and return its output.  Any other exit code than these raises `CommandFailed`."""
        variables = self.variables | {"ODRADEK_BROKERS": self.addresses("CLIENTS")}
        arguments = ["bash", "-e", "-o", "pipefail", "-c", self._session.checked(script)]
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        self._journal.log(f"$ {script}")
        process = self.spawn(arguments, env=variables, text=True, **pipes)
        output, errors = process.communicate(timeout=COMMAND_TIMEOUT_S)
        self._journal.log(f"exit code {process.returncode} of {script}\n{output}{errors}")
        if process.returncode not in exit_codes:
            raise CommandFailed(script, process.returncode, output, errors)
        return output

    def assign(self, page: str, variable: str, replacements: Mapping[str, object] | None = None) -> None:
        """Run the manual's assignment to a shell variable, and keep the value for later commands."""
        assignment = manual.command(page, f"{variable}=", replacements)
        self.variables[variable] = self.run(f'{assignment}; echo "${variable}"').strip()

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
        process = subprocess.Popen(arguments, cwd=self.directory, start_new_session=True, **options)
        self._processes.append(process)
        return process

    def _kill_processes(self) -> None:
        for process in self._processes:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait(WAIT_S_MAX)

    # Nodes

    def found(self, *, fixed_voters: bool) -> None:
        """Make the issuers, and format and start the nodes 1, 2 and 3."""
        for issuer in (OLD_ISSUER, NEW_ISSUER):
            self.run(
                f"openssl req -x509 {NEW_KEY} -subj /CN={issuer} -days 3650 -addext keyUsage=keyCertSign "
                f"-keyout {issuer}.key -out {issuer}.pem"
            )
        self.run(f"cat {OLD_ISSUER}.pem {NEW_ISSUER}.pem > both-issuers.pem")
        self.trust(f"{OLD_ISSUER}.pem")
        defaults = manual.settings("cluster.md", "node1.properties") | TEST_SETTINGS
        self.nodes = [Node(node_id, defaults | self._secured_settings(node_id)) for node_id in (1, 2, 3)]
        self.write_files(FIXED_VOTERS if fixed_voters else BOOTSTRAP_SERVERS)
        self.assign("cluster.md", "CLUSTER_ID")
        self.assign("cluster.md", "VOTERS", {f"node{node.id}:9093": node.address("QUORUM") for node in self.nodes})
        first_user = 'ODRADEK_ADD_SCRAM="SCRAM-SHA-512=[name=admin,password=$ADMIN]"'
        for node in self.nodes:
            self.issue_certificate(node)
            formatting = manual.command("cluster.md", "odradek format", {"node1.properties": node.file})
            self.run(f"{first_user} {formatting.partition(' --initial')[0] if fixed_voters else formatting}")
        self.start(*self.nodes)

    def add_node(self, node_id: int) -> Node:
        """Copy the file of the first node, with another id, other addresses and a certificate of its own."""
        own = self._secured_settings(node_id)
        names = ("node.id", "listeners", "log.dirs", "ssl.key.location", "ssl.certificate.location")
        node = Node(node_id, self.nodes[0].settings | {name: own[name] for name in names})
        self.write_file(node)
        self.nodes = [*self.nodes, node]
        self.issue_certificate(node)
        return node

    def _secured_settings(self, node_id: int) -> dict[str, str]:
        return manual.parse_properties(self._session.local(SECURED_SETTINGS.format(node=node_id)))

    @property
    def has_fixed_voters(self) -> bool:
        return FIXED_VOTERS in self.nodes[0].settings

    def addresses(self, listener: str) -> str:
        return ",".join(node.address(listener) for node in self.nodes)

    def write_files(self, quorum_setting: str = BOOTSTRAP_SERVERS) -> None:
        """Write the files of all nodes, with the present controllers in this setting."""
        values = {
            FIXED_VOTERS: ",".join(f"{node.id}@{node.address('QUORUM')}" for node in self.nodes),
            BOOTSTRAP_SERVERS: self.addresses("QUORUM"),
        }
        for node in self.nodes:
            others = {name: value for name, value in node.settings.items() if name not in values}
            node.settings = others | {quorum_setting: values[quorum_setting]}
            self.write_file(node)

    def write_file(self, node: Node) -> None:
        (self.directory / node.file).write_text("".join(f"{name}={value}\n" for name, value in node.settings.items()))

    def start(self, *nodes: Node) -> None:
        """Start these nodes, and wait until each reports that it is ready."""
        with ExitStack() as stack:
            for node in nodes:
                stack.enter_context(node.certificate_lock)
                serving = manual.command("cluster.md", "odradek serve", {"node1.properties": node.file})
                self._journal.log(f"$ {serving}")
                output = stack.enter_context((self.directory / f"{node.id}.out").open("w"))
                log = stack.enter_context((self._log_directory / f"node{node.id}.log").open("a"))
                node.process = self.spawn(
                    shlex.split(serving), env=self._session.variables(), stdout=output, stderr=log
                )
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

    # Certificates

    def trust(self, file: str) -> None:
        """Replace the trust store of the nodes and of the applications."""
        self.run(f"cp {file} next.pem; mv next.pem ca.pem")

    def issue_certificate(self, node: Node) -> None:
        """Write a new key and a new certificate over the node's files."""
        with node.certificate_lock:
            self.run(
                f"openssl req -new {NEW_KEY} -subj /CN=node -keyout {node.id}.key | openssl x509 -req "
                f"-CA {self.issuer}.pem -CAkey {self.issuer}.key -set_serial {node.id} -days 365 "
                f"-extfile <(echo subjectAltName=IP:{FIRST_HOST},IP:{OTHER_HOST}) -out {node.id}.crt"
            )

    def presents_its_certificate(self, node: Node) -> bool:
        """Return whether a new connection to the node gets the certificate in the node's file."""
        host, port = node.address("CLIENTS").split(":")
        context = ssl.create_default_context(cafile=self.directory / "both-issuers.pem")
        try:
            with context.wrap_socket(socket.create_connection((host, port), WAIT_S_MAX), server_hostname=host) as link:
                presented = link.getpeercert(binary_form=True)
        except OSError:  # Another procedure has stopped the node.
            return False
        return presented == ssl.PEM_cert_to_DER_cert((self.directory / f"{node.id}.crt").read_text())
