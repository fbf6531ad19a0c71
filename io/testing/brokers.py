"""This module runs real brokers for tests: each is a process of its own, on a free port, with its data in a temporary
directory. It starts them with `odradek serve`, and does not import the broker's state machine. From the
second start on, that command is usually forked from a process that has imported it already (`base/forking/`).

Invariant: when the `with` block ends, no process and no temporary files remain. If the process that opened the block is
killed, each broker that is running notices it, stops, and removes its temporary directory. A fork of that
process neither stops a broker, nor removes its files, nor keeps it alive.
"""

import os
import socket
import subprocess
import tempfile
import time
import warnings
import weakref
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from random import Random
from types import TracebackType
from typing import TYPE_CHECKING

from odradek.io.base.file_calls import remove_tree
from odradek.io.base.forking.starter import Child, Starter
from odradek.io.base.launcher import UnfitHost
from odradek.io.base.private_files import DIRECTORY_MODE, private_opener
from odradek.io.base.processes import processes
from odradek.io.broker.startup.process import ERROR_LOG_VARIABLE, SERVE, START_CLIENT_ID, STOP_TIMEOUT_S, escaped
from odradek.io.broker.startup.starter_warnings import FILE_VARIABLE, HAZARD, SETTING, WarningReader
from odradek.io.broker.startup.temporary_data import DATA_FOLDER, DURABILITY, EMULATE_VARIABLE
from odradek.io.testing.kafka import Init, Kafka, entered

if TYPE_CHECKING:
    from odradek.io.faults.control import Faults

HOME_PREFIX = "odradek-test-"
SETTINGS_HEAD = "# Odradek writes this file again at each start of the node.\n"
WITH_FAULTS = {"testing.faults.enable": "true"}
READY_TIMEOUT_S = 120.0
"""For how long a start is waited for. A busy machine needs much of it, and a node that fails ends by itself."""
SPREAD_TIMEOUT_S = 3.0
LOG_BYTES_SHOWN = 4000
INTERRUPTIONS = (KeyboardInterrupt, SystemExit)
"""The exceptions with which a program is told to end. A broker whose data is kept is then stopped in order."""

PASSED_ON: tuple[str, ...] = (ERROR_LOG_VARIABLE, EMULATE_VARIABLE)
"""The only variables ODRADEK_* that a broker inherits. The others would replace its options."""

_starter = Starter(SERVE, "odradek.io.fork_server")


class BrokerFailed(Exception):
    """The broker did not start, or ended with an error; the message has its output."""


class SettingWarning(UserWarning):
    """A setting of a broker is not in force as it is written."""


class Broker(Kafka):
    """A `Broker` is one broker process: `with Broker() as broker:
    KafkaProducer(bootstrap_servers=broker.bootstrap_servers)`.

    `config` has settings with Kafka's names, which override the defaults; it may be changed before a start.
    `durability` (by default "sync" if the data is kept, else "replicated") and `log_level` (by default "warning") are
    shorthands for the settings `durability` and `logger.level`. If `config` has another value for the same setting,
    ValueError is raised.
    Unless the data is kept, `emulate.kafka` defaults to the variable ODRADEK_EMULATE_KAFKA, or else to true.
    `command` is the command line of the broker, without its options.

    The broker takes a free port and advertises it, in place of an address for clients in `advertised.listeners`. That
    address stays if you choose the port too, with `port` or `listeners`, or if you set it once the port is known.

    Acknowledged records survive `kill()` and `restart()`, which keeps the port and the data; with durability "sync"
    they would also survive a power failure.  Any number of brokers may run at the same time.

    `home` is a directory to keep: the data is in it, and nothing is removed. `init` names files or folders, as for
    `--init`, whose topics, schemas and records the first start creates. An invalid one raises `Failed`.
    """

    def __init__(
        self,
        *,
        config: Mapping[str, str] | None = None,
        durability: str | None = None,
        command: Sequence[str] = SERVE,
        log_level: str | None = None,
        home: str | None = None,
        faults: bool = False,
        init: Init = (),
    ) -> None:
        super().__init__(init)
        self.config = {**(WITH_FAULTS if faults else {}), **(config or {})}
        self._durability = _chosen(self.config, "durability", durability)
        self.command = tuple(command)
        self.log_level = _chosen(self.config, "logger.level", log_level) or "warning"
        self.host = "127.0.0.1"
        self.port = 0
        self.ready_line = ""
        """The line that the broker printed when it was ready."""
        self.environment: Mapping[str, str] | None = None
        """The variables for the next start, if they are not those of this process."""
        self.directory = ""
        """The working directory for the next start, if it is not that of this process. Relative paths in `config`
        begin there."""
        self._default_port = 0
        """The port that was given to `use_default_port`."""
        self._advertised_before_default = ""
        """The value that `advertised.listeners` had at that time."""
        self._node_warnings = WarningReader()
        self._warned: set[str] = set()
        """The warnings about settings that the user has got. The nodes of a cluster share this set."""
        self._kept_home = home
        self._home: str | None = None
        self._process: Child | None = None
        self._is_paused = False
        self._starter_pid = os.getpid()
        """The process that has launched `_process`."""
        self._finalizer: weakref.finalize[[str, int], Broker] | None = None

    @property
    def bootstrap_servers(self) -> str:
        """The broker's host:port, as a value for a client's setting `bootstrap.servers`."""
        return f"{self.host}:{self.port}"

    @property
    def durability(self) -> str:
        """What an acknowledgement promises after the next start. Only temporary data is by default not synced."""
        default = "sync" if self._keeps_data else DURABILITY
        return self.config.get("durability", self._durability or default).strip()

    @durability.setter
    def durability(self, value: str) -> None:
        self._durability = value

    @property
    def faults(self) -> Faults:
        """The control for injecting errors, delays and lost responses on this node. It needs `faults=True`."""
        return _faults(self.bootstrap_servers, [self._node_id])

    @property
    def _node_id(self) -> int:
        return int(self.config.get("node.id") or self.config.get("broker.id") or 0)

    @property
    def home(self) -> str:
        """The directory that holds everything that this broker stores. It is created on first use. A temporary
        directory is removed when the `with` block ends."""
        if self._home is None and self._kept_home is not None:
            os.makedirs(self._kept_home, DIRECTORY_MODE, exist_ok=True)
            self._home = self._kept_home
        elif self._home is None:
            self._home = tempfile.mkdtemp(prefix=HOME_PREFIX)
            self._finalizer = weakref.finalize(self, _remove_own_directory, self._home, os.getpid())
        return self._home

    @property
    def data_dir(self) -> str:
        """The broker's data directory. One that `config` names is never removed."""
        configured = _configured_directory(self.config)
        return os.path.join(self.directory, configured) if configured else os.path.join(self.home, DATA_FOLDER)

    @property
    def log_file(self) -> str:
        """The file to which the broker's standard error is appended."""
        return os.path.join(self.home, "stderr")

    @property
    def pid(self) -> int | None:
        """The id of the broker's process; None before it is started, and after it was stopped from here."""
        return None if self._process is None else self._process.pid

    @property
    def exit_code(self) -> int | None:
        """The broker's exit code if it ended by itself; None while it runs, and after it was stopped from here."""
        return None if self._process is None or self._is_inherited else self._process.poll()

    @property
    def _is_inherited(self) -> bool:
        """Whether this process is a fork of the one that has started the broker."""
        return self._starter_pid != os.getpid()

    @property
    def _keeps_data(self) -> bool:
        return self._kept_home is not None or bool(_configured_directory(self.config))

    def log(self) -> str:
        """Everything that the broker has written to stderr since the `with` block began."""
        with open(self.log_file, "rb") as file:
            return file.read().decode("utf-8", "replace")

    def hazards(self) -> list[str]:
        """A sentence for each time that `emulate.kafka` has let a group skip records, or get aborted ones. They remain
        after a restart, and after the `with` block."""
        return self._node_warnings.read(HAZARD)

    def use_default_port(self, port: int) -> None:
        """Set a `port` that the user has not chosen. As with a free port, the broker then advertises its own address
        in place of the one that `config` has now."""
        self.port = port
        self._default_port = port
        self._advertised_before_default = self.config.get("advertised.listeners", "")

    def start(self) -> None:
        """Start the broker, and return when it can serve.  Raises `BrokerFailed`."""
        self.launch()
        self.wait_until_ready()
        self._set_up()

    def launch(self) -> None:
        """Start the broker without waiting: a node of a cluster is only ready together with others."""
        assert self._process is None, "the broker runs already"
        if "listeners" in self.config or "advertised.listeners" in self.config:
            self._warn_once(self._settle_addresses())
        with open(self._settings_file(), "w", encoding="utf-8", newline="", opener=private_opener) as file:
            file.write(SETTINGS_HEAD)
            file.writelines(f"{escaped(name)}={escaped(value)}\n" for name, value in self.config.items())
        command = [*self.command, *self._options()]
        self._node_warnings.follow(os.path.abspath(os.path.join(self.home, "odradek-warnings")))
        environment = _for_broker(self.environment) | {FILE_VARIABLE: self._node_warnings.path}
        with open(self.log_file, "ab", opener=private_opener) as stderr:
            try:
                self._process = _starter.start(command, environment, self.directory, stderr)
            except UnfitHost as error:
                raise BrokerFailed(f"no broker can be started: {error.strerror}") from None
        self._is_paused = False
        self._starter_pid = os.getpid()

    def stop(self) -> None:
        """Stop the broker in an orderly way, and wait.  Raises `BrokerFailed` when it ends with an error."""
        self.ask_to_stop()
        self.wait_until_stopped()

    def wait_until_stopped(self) -> None:
        """Wait for the broker to end after `ask_to_stop`. Raises `BrokerFailed` when it ended with an error."""
        if self._process is not None and not self._is_inherited:
            code = self._wait_for_exit()
            if code:
                raise BrokerFailed(f"the broker ended with exit code {code}: {self.last_words()}")

    def ask_to_stop(self) -> None:
        """Request an orderly stop (SIGTERM), without waiting. A paused broker is resumed, so that it can stop."""
        if self._process is not None and not self._is_inherited:
            processes.request_stop(self._process)

    def kill(self) -> None:
        """End the broker at once, like a crash (SIGKILL)."""
        if self._process is not None and not self._is_inherited:
            processes.kill(self._process)
            self._wait_for_exit()

    def pause(self) -> None:
        """Suspend the process (SIGSTOP): connections stay open, and no request is answered until `resume`."""
        assert self._process is not None, "the broker does not run"
        processes.suspend(self._process)
        self._is_paused = True

    def resume(self) -> None:
        """Continue the broker's process after `pause` (SIGCONT)."""
        assert self._process is not None, "the broker does not run"
        processes.resume(self._process)
        self._is_paused = False

    def restart(self) -> None:
        """Start again with the same port and data; a running broker is stopped first."""
        self.stop()
        self.start()

    def __enter__(self) -> Broker:
        try:
            self.start()
        except BrokerFailed:  # The caller may want to read its log.
            raise
        except BaseException as error:
            self.__exit__(type(error), error, None)
            raise
        entered[self] = None
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            self.close_registry()
            if kind is None:
                self.stop()
            elif isinstance(error, INTERRUPTIONS) and self._keeps_data:
                with suppress(BrokerFailed):
                    self.stop()
        finally:
            self.close()

    def close(self) -> None:
        """Kill the broker, and remove its temporary directory."""
        entered.pop(self, None)
        self.close_registry()
        self.kill()
        if not self._is_inherited:
            self._node_warnings.close()
        if self._finalizer is not None:
            self._finalizer()
        self._home = None
        self._is_set_up = False

    def _configs(self) -> list[dict[str, str]]:
        return [self.config]

    def _serving_addresses(self) -> list[str]:
        is_serving = self.pid is not None and self.exit_code is None and not self._is_paused
        return [self.bootstrap_servers] if is_serving else []

    def _log_files(self) -> list[str]:
        return [] if self._home is None else [self.log_file]

    def _check_data_is_temporary(self) -> None:
        if self._keeps_data or self.config.get("remote.storage.url"):
            where = self.data_dir if self._keeps_data else "a bucket"
            raise ValueError(f"the data is kept in {where}, and only temporary data can be reset")
        if self._is_inherited:
            raise ValueError("only the process that has started a broker can reset it")

    def _erase(self) -> None:
        if self.config.get("controller.quorum.voters", "").count("@") > 1:
            raise ValueError("a node cannot be reset without the rest of its cluster")
        self._remove_data()
        _format([self], self.ready_line.rpartition(" ")[2])

    def _remove_data(self) -> None:
        self.kill()
        remove_tree(self.data_dir)

    def _warn_once(self, sentences: list[str]) -> None:
        for sentence in sentences:
            if sentence not in self._warned:
                self._warned.add(sentence)
                self._warn(sentence)

    def _warn(self, sentence: str) -> None:
        warnings.warn(sentence, SettingWarning, skip_file_prefixes=(os.path.dirname(os.path.dirname(__file__)),))

    def _settle_addresses(self) -> list[str]:
        """Use the port that `config` names for clients, unless the broker has a port already. Remove the advertised
        address from `config` if the user wrote it without knowing the port. Returns warnings for the user."""
        from odradek.core.config.address import Address  # noqa: PLC0415 - start-up time
        from odradek.io.broker.startup import client_listener as client  # noqa: PLC0415

        unopened = client.unopened_listeners(self.config)
        own_entry = client.client_entry(self.config, "listeners")
        configured = client.address_of(own_entry or "".join(unopened[:1])) or Address("", 0)
        self.port = self.port or configured.port
        if own_entry and not (configured.port in (0, self.port) and configured.host in (self.host, "localhost")):
            unopened.insert(0, own_entry)
        where = self.bootstrap_servers if self.port else f"a free port of {self.host}"
        found = [f"listeners: this broker serves clients on {where}, and not on {entry}" for entry in unopened]

        advertised = client.client_entry(self.config, client.ADVERTISED)
        if not client.leads_elsewhere(advertised, Address(self.host, self.port)):
            return found
        is_default_port = self.port == self._default_port and self.port != configured.port
        if self.port and not (is_default_port and advertised in self._advertised_before_default):
            return [*found, client.kept_warning(advertised, where)]
        client.stop_advertising(self.config, [client.client_listener_name(self.config)])
        self._advertised_before_default = ""
        return [*found, client.replaced_warning(advertised, where)]

    def _settings_file(self) -> str:
        """The file to which the settings are written. A `server.properties` that may be the user's own is spared."""
        path = os.path.join(self.home, "server.properties")
        with suppress(FileNotFoundError), open(path, "rb") as file:
            if file.read(len(SETTINGS_HEAD)) != SETTINGS_HEAD.encode():
                return os.path.join(self.home, "odradek-generated.properties")
        return path

    def _options(self) -> list[str]:
        path = os.path.abspath if self.directory else os.fspath
        # A default must not count as set. But another command may be an earlier release, whose default is always sync.
        names_durability = self._durability is not None or not _runs_serve(self)
        return [
            f"--listen={self.host}:{self.port}",
            f"--data-dir={path(self.data_dir)}",
            f"--config={path(self._settings_file())}",
            *([f"--durability={self.durability}"] if names_durability else []),
            f"--log-level={self.config.get('logger.level', self.log_level).strip()}",
            f"--owned={'' if self._kept_home else self.home}",  # The broker removes it if this process dies.
        ]

    def wait_until_ready(self) -> None:
        """Wait until a launched broker can serve.  Raises `BrokerFailed`."""
        process = self._process
        assert process is not None
        assert process.stdout is not None
        line = b""
        deadline = time.monotonic() + READY_TIMEOUT_S
        while not line.endswith(b"\n"):
            readable = processes.wait_until_readable(process.stdout.fileno(), deadline - time.monotonic())
            more = os.read(process.stdout.fileno(), 4096) if readable else b""
            if not more:
                why = "ended at start" if readable else f"was not ready after {READY_TIMEOUT_S:.0f} s"
                self.kill()
                raise BrokerFailed(f"the broker {why}: {self.last_words()}")
            line += more
        self.ready_line = line.decode().strip()
        self.port = int(self.ready_line.partition(f" ready on {self.host}:")[2].partition(",")[0])
        self._warn_once(self._node_warnings.read(SETTING))

    def _wait_for_exit(self) -> int:
        process, self._process = self._process, None
        assert process is not None
        try:
            return process.wait(STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            processes.kill(process)
            return process.wait()
        finally:
            for pipe in (process.stdin, process.stdout):
                if pipe is not None:
                    pipe.close()
            self.hazards()  # For pytest's summary, even if this broker is never closed.

    def last_words(self) -> str:
        """Return the end of the broker's output on stderr, for an error message."""
        return self.log()[-LOG_BYTES_SHOWN:].strip() or "it printed nothing"


class Cluster(Kafka):
    """A cluster of several brokers: `with Cluster() as cluster: KafkaProducer(bootstrap_servers=…)`.

    `nodes` are `Broker`s, each also a controller, with the ids 1, 2, … in this order: `nodes[0].kill()`, `.restart()`,
    `.pause()`, `.resume()`.  Topics have three replicas, of which two must have a record before it is acknowledged.
    `config` overrides this for all nodes, and `nodes[n].config` may be changed before a start.  The ports stay reserved
    while nodes are down.

    `home` is a directory to keep the data in.  `base_port` is the first of twice as many ports as there are nodes:
    those for clients, then those of the quorum.  `kind` is the subclass of `Broker` for the nodes.  `init` is as for a
    `Broker`.
    """

    def __init__(
        self,
        nodes: int = 3,
        *,
        config: Mapping[str, str] | None = None,
        durability: str | None = None,
        command: Sequence[str] = SERVE,
        log_level: str | None = None,
        home: str | None = None,
        base_port: int = 0,
        kind: type[Broker] = Broker,
        faults: bool = False,
        init: Init = (),
    ) -> None:
        assert nodes > 0, nodes
        super().__init__(init)
        self.cluster_id = ""
        self._held_ports = [] if base_port else [held_port() for _ in range(2 * nodes)]
        ports = [sock.getsockname()[1] for sock in self._held_ports] or list(range(base_port, base_port + 2 * nodes))
        replicas = str(min(3, nodes))
        shared = {
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.election.timeout.ms": "300",  # The default would delay each start by a second.
            "controller.quorum.voters": ",".join(f"{n + 1}@127.0.0.1:{port}" for n, port in enumerate(ports[nodes:])),
            "default.replication.factor": replicas,
            "offsets.topic.replication.factor": replicas,
            "min.insync.replicas": "2" if nodes > 2 else "1",
            **(WITH_FAULTS if faults else {}),
            **(config or {}),
        }
        if "listeners" in shared and "controller.quorum.voters" in (config or {}):  # The quorum is the user's own.
            listeners = [shared["listeners"]] * nodes
        else:
            listeners = _listeners_with_quorum(shared, ports[nodes:])
        self.nodes = tuple(
            kind(
                config={"node.id": str(n + 1), **shared, "listeners": listeners[n]},
                durability=durability,
                command=command,
                log_level=log_level,
                home=None if home is None else os.path.join(home, f"node-{n + 1}"),
            )
            for n in range(nodes)
        )
        for node, port in zip(self.nodes, ports, strict=False):
            node._warned = self.nodes[0]._warned
            if base_port:
                node.port = port
            else:
                node.use_default_port(port)
            if directory := _configured_directory(shared):
                node.config["log.dirs"] = os.path.join(directory, f"node-{node.config['node.id']}")

    @property
    def bootstrap_servers(self) -> str:
        """The host:port of all nodes, separated by commas, as a value for a client's setting `bootstrap.servers`."""
        return ",".join(node.bootstrap_servers for node in self.nodes)

    @property
    def faults(self) -> Faults:
        """The control for injecting errors, delays and lost responses on all running nodes. It needs `faults=True`."""
        return _faults(self.bootstrap_servers, [])

    def hazards(self) -> list[str]:
        """The `Broker.hazards` of all nodes, without repeats."""
        return list(dict.fromkeys(hazard for node in self.nodes for hazard in node.hazards()))

    def start(self) -> None:
        """Start all nodes that do not run, and return when each can serve.  Raises `BrokerFailed`."""
        self.cluster_id = _format([node for node in self.nodes if node.pid is None], self.cluster_id)
        idle = [node for node in self.nodes if node.pid is None]
        if len(idle) > 1 and _runs_serve(idle[0]):
            warm_up(idle[0].environment)
        for node in idle:
            node.launch()
        for node in idle:
            node.wait_until_ready()
        if brokers := [node for node in idle if _runs_serve(node)]:
            _wait_until_listed(brokers)
            _wait_for_end_offsets(brokers[0])
        self._set_up()

    def stop(self) -> None:
        """Stop all nodes in an orderly way, and wait.  Raises `BrokerFailed` when one ends with an error."""
        for node in self.nodes:
            node.ask_to_stop()
        for node in self.nodes:
            node.wait_until_stopped()

    def close(self) -> None:
        """End all nodes at once, and remove their temporary files."""
        entered.pop(self, None)
        self.close_registry()
        for node in self.nodes:
            node.close()
        for sock in self._held_ports:
            sock.close()
        self._is_set_up = False

    def __enter__(self) -> Cluster:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        entered[self] = None
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Kill the nodes; after Ctrl-C, first stop them in order if their data is kept. Raises `BrokerFailed` if a node
        had ended by itself."""
        failures = [
            f"node {n}: {node.last_words()}" for n, node in enumerate(self.nodes, 1) if node.exit_code is not None
        ]
        with closing(self), suppress(BrokerFailed):
            if isinstance(error, INTERRUPTIONS) and any(node._keeps_data for node in self.nodes):
                self.stop()
        if failures and kind is None:
            raise BrokerFailed(f"{len(failures)} of {len(self.nodes)} nodes ended by themselves; {'; '.join(failures)}")

    def _configs(self) -> list[dict[str, str]]:
        return [node.config for node in self.nodes]

    def _serving_addresses(self) -> list[str]:
        return [address for node in self.nodes for address in node._serving_addresses()]

    def _log_files(self) -> list[str]:
        return [path for node in self.nodes for path in node._log_files()]

    def _check_data_is_temporary(self) -> None:
        for node in self.nodes:
            node._check_data_is_temporary()

    def _erase(self) -> None:
        for node in self.nodes:
            node._remove_data()

    def _warn_once(self, sentences: list[str]) -> None:
        self.nodes[0]._warn_once(sentences)


def warm_up(environment: Mapping[str, str] | None = None) -> None:
    """Announce that this process will start several brokers, so that the first one is forked too. Returns at once.

    `environment` is the `Broker.environment` that they will have. Where forking is not safe, this does nothing.
    """
    with suppress(UnfitHost):  # The start of a broker reports it.
        _starter.warm_up(_for_broker(environment))


def _format(nodes: Sequence[Broker], cluster_id: str) -> str:
    """Format the new directories of stopped nodes, and return the id of their cluster. Without `cluster_id`, that is
    the id which one of them has, or else a new one."""
    from odradek.core.controller.state.identity import new_identity  # noqa: PLC0415 - start-up time
    from odradek.io.broker.storage.datadir import DataDir  # noqa: PLC0415

    randomness = Random(os.urandom(32))
    claims = [DataDir(node.data_dir, node._node_id) for node in nodes]
    known = [claim.identity.cluster_id for claim in claims if claim.identity is not None]
    cluster_id = cluster_id or (known or [new_identity(randomness).cluster_id])[0]
    for claim in claims:
        if claim.identity is None:
            claim.format(new_identity(randomness)._replace(cluster_id=cluster_id))
        claim.release()
    return cluster_id


def _for_broker(environment: Mapping[str, str] | None) -> dict[str, str]:
    """The variables that a broker gets of these, or by default of this process. The default of `emulate.kafka` is
    that of this process, unless these variables have their own."""
    emulation = {EMULATE_VARIABLE: os.environ[EMULATE_VARIABLE]} if EMULATE_VARIABLE in os.environ else {}
    return emulation | {
        name: value
        for name, value in (os.environ if environment is None else environment).items()
        if name in PASSED_ON or not (name.startswith("ODRADEK_") or name == "PYTHONOPTIMIZE")
    }


def _listeners_with_quorum(shared: dict[str, str], quorum_ports: Sequence[int]) -> list[str]:
    """Return the `listeners` of each node of a cluster: those of the shared settings, but with the node's own port for
    the controller listener. An advertised address of that listener is removed from the settings."""
    from odradek.core.config.node import listener_name  # noqa: PLC0415 - only a cluster needs them
    from odradek.io.broker.startup.client_listener import ADVERTISED, entries_of, stop_advertising  # noqa: PLC0415

    name = listener_name(shared["controller.listener.names"].partition(",")[0])
    for entry in entries_of(shared, ADVERTISED):
        if listener_name(entry) == name:
            stop_advertising(shared, [name])
            sentence = f"{ADVERTISED}: each controller advertises its own port, and not {entry}"
            warnings.warn(sentence, SettingWarning, stacklevel=3)
    others = [entry for entry in entries_of(shared, "listeners") if listener_name(entry) != name]
    return [",".join((*others, f"{name}://127.0.0.1:{port}")) for port in quorum_ports]


def _remove_own_directory(path: str, creator_pid: int) -> None:
    """Remove a temporary directory, unless this process is a fork of the one that has created it."""
    if os.getpid() == creator_pid:
        remove_tree(path)


def _runs_serve(node: Broker) -> bool:
    """Whether the command of a node is this installation's `odradek serve`, perhaps with further options."""
    return tuple(node.command[: len(SERVE)]) == SERVE


def _chosen(config: Mapping[str, str], name: str, argument: str | None) -> str | None:
    """Return the value that `config` or an argument gives a setting. Raises ValueError if they differ."""
    value = config[name].strip() if name in config else argument
    if argument not in (None, value):
        raise ValueError(f"config has {name}={value}, but the argument for it is {argument!r}: give only one of them")
    return value


def _configured_directory(config: Mapping[str, str]) -> str:
    return config.get("log.dirs", config.get("log.dir", "")).strip()


def _faults(brokers: str, nodes: list[int]) -> Faults:
    from odradek.io.client import Client  # noqa: PLC0415 - only faults need them
    from odradek.io.faults.control import Faults  # noqa: PLC0415

    return Faults(lambda: Client(brokers, patience_s=SPREAD_TIMEOUT_S), nodes)


def _wait_until_listed(nodes: list[Broker]) -> None:
    """Wait until each of the nodes lists all of them in its metadata, which happens a moment after they are ready. A
    timeout (`SPREAD_TIMEOUT_S`) is no error: the settings may keep a node from being a broker."""
    from odradek.io.client import Client  # noqa: PLC0415 - only a cluster needs them
    from odradek.io.client.errors import ClientError  # noqa: PLC0415

    ids = {int(node.config["node.id"]) for node in nodes}
    deadline = time.monotonic() + SPREAD_TIMEOUT_S
    for node in nodes:
        with (
            suppress(ClientError),
            Client(node.bootstrap_servers, client_id=START_CLIENT_ID, patience_s=SPREAD_TIMEOUT_S) as client,
        ):
            while time.monotonic() < deadline and not ids <= client.nodes().keys():
                time.sleep(0.01)


def _wait_for_end_offsets(node: Broker) -> None:
    """Wait until each partition has a leader that serves its end offset. After a start on existing data, a leader does
    that only once its followers have fetched. A timeout is no error: a test may have damaged a partition."""
    from odradek.io.client import Client, TopicPartition  # noqa: PLC0415 - only a cluster needs them
    from odradek.io.client.admin.offsets import LATEST, list_offsets  # noqa: PLC0415
    from odradek.io.client.errors import ClientError  # noqa: PLC0415

    with (
        suppress(ClientError),
        Client(node.bootstrap_servers, client_id=START_CLIENT_ID, patience_s=SPREAD_TIMEOUT_S) as client,
    ):
        topics = client.cluster(None).topics.values()
        partitions = [TopicPartition(topic.name, part.number) for topic in topics for part in topic.partitions]
        list_offsets(client, dict.fromkeys(partitions, LATEST))


def held_port() -> socket.socket:
    """Reserve a free port on 127.0.0.1, and return the socket that holds it.

    While the socket is open, the system assigns the port to no other process, but a server that binds this port number
    explicitly can listen on it.
    """
    from odradek.io.base.system import system  # noqa: PLC0415 - start-up time

    return system.held_port()
