"""This module reads the settings file of a node, for commands that work on that node's disk or on its membership
of the metadata quorum.

Invariant: only the settings that a command uses are resolved and validated. The command may run where the node's
secrets are missing, as in an init container, or without the JAAS file that only the node gets.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from odradek.core.config.broker import BROKER
from odradek.core.config.node import CONTROLLER_ROLE, controller_listeners
from odradek.core.config.setting import ConfigError, similar
from odradek.core.config.values import BrokerConfig, parse_broker, parse_some
from odradek.core.raft.voters import Endpoints
from odradek.io.base.errors import Failed
from odradek.io.base.paths import exists
from odradek.io.broker.startup.addresses import endpoints_of
from odradek.io.broker.startup.providers import resolved
from odradek.io.cli.shared.target import properties_in

STORAGE = ("node.id", "broker.id", "process.roles", "log.dirs", "log.dir", "metadata.log.dir")
"""The settings that say which node this is, and where its data is."""
ADDRESSES = ("listeners", "advertised.listeners", "controller.listener.names")
TOPOLOGY = (
    *ADDRESSES,
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "listener.security.protocol.map",
    "inter.broker.listener.name",
    "security.inter.broker.protocol",
    "single.broker",
    "zookeeper.connect",
)
"""The settings that say how the node and its quorum find each other."""


class NodeStorage(NamedTuple):
    node_id: int
    directory: str
    is_controller: bool


class NodeFile:
    """The server.properties file of a node. `properties` is its content, if the caller has read it already.

    The constructor and the methods raise `Failed`, or OSError with the name of the file.
    """

    def __init__(self, path: str, properties: dict[str, str] | None = None) -> None:
        self.path = path
        self._properties = properties_in(path) if properties is None else properties

    def storage(self) -> NodeStorage:
        """The id of the node, its data directory, and whether it is a controller."""
        with _as_failure():
            values = parse_some(self._settings(STORAGE))
        return NodeStorage(
            values["node.id"], self.located(values["log.dirs"][0]), CONTROLLER_ROLE in values["process.roles"]
        )

    def located(self, directory: str) -> str:
        """The path at which this command finds the node's data directory.

        A relative path counts from the node's working directory, which need not be that of the command. If the node's
        key has a relative path too, it shows which directory that is.
        """
        key = self._properties.get("ssl.keystore.location", "").strip()
        folder = os.path.dirname(self.path)
        is_relative = key and "${" not in key and not os.path.isabs(key) and not os.path.isabs(directory)
        if not is_relative or exists(key, follow_symlinks=False) or os.path.abspath(folder) == os.getcwd():
            return directory
        if exists(os.path.join(folder, key), follow_symlinks=False):
            return os.path.join(folder, directory)
        raise Failed(
            f"the paths {directory} and {key} in {self.path} are relative, and {key} is not here: run this command in "
            "the node's working directory"
        )

    def controller_endpoints(self) -> Endpoints:
        """The addresses at which the other voters reach this controller."""
        with _as_failure():
            return endpoints_of(*controller_listeners(parse_some(self._settings(ADDRESSES))))

    def topology(self) -> BrokerConfig:
        """The node's id, data directory, listeners and quorum. All other fields have their defaults."""
        with _as_failure():
            return parse_broker(self._settings((*STORAGE, *TOPOLOGY)), checks_security=False)

    def _settings(self, names: tuple[str, ...]) -> dict[str, str]:
        """The settings with these names. Their misspellings are included, so that the node's own error names them."""
        used = [name for name in self._properties if name in names or _intended(name) in names]
        return resolved(self._properties, os.environ, used)


def _intended(name: str) -> str | None:
    """The setting that an unknown name resembles. Bitnami's variable `KAFKA_CFG_X` arrives as `cfg.x`."""
    return None if name in BROKER else similar(name.removeprefix("cfg."), BROKER)


@contextmanager
def _as_failure() -> Iterator[None]:
    try:
        yield
    except ConfigError as error:
        raise Failed(f"{error.name}: {error.message}") from None
