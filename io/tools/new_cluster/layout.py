"""This module describes which node and which web server of a new cluster runs at which address."""

import ipaddress
import json
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from odradek.core.config.address import PORT_MAX, Address, parse_address, without_login
from odradek.io.base.errors import Usage

CONTROLLERS = 3
"""The first three nodes are also controllers. Further nodes are only brokers, unless they are added as voters."""
LISTENERS = ("CLIENTS", "QUORUM", "BROKERS")
"""The listeners of a node, in the order of their consecutive ports."""
HOST_NAME = re.compile(r"(?=.{1,253}$)(?!-)([a-z0-9_-]{1,63}\.)*(?![0-9]+$)[a-z0-9_-]{1,63}")
"""A last label of digits is left out, because such a name is a mistyped IP address."""
STRICT_LABEL = re.compile(r"[a-z0-9]([a-z0-9-]*[a-z0-9])?")
"""A label of a host name that Java accepts in a TLS handshake (RFC 1123)."""


class Node(NamedTuple):
    id: int
    host: str
    port: int
    """The port for clients."""
    rack: str = ""
    is_added_voter: bool = False

    @property
    def folder(self) -> str:
        return f"node-{self.id}"

    @property
    def is_controller(self) -> bool:
        return self.id <= CONTROLLERS or self.is_added_voter

    @property
    def listeners(self) -> dict[str, Address]:
        """The address that the node advertises for each of its listeners."""
        addresses = {name: Address(self.host, self.port + offset) for offset, name in enumerate(LISTENERS)}
        return {name: address for name, address in addresses.items() if self.is_controller or name != "QUORUM"}


class Layout(NamedTuple):
    cluster_id: str
    nodes: tuple[Node, ...]
    registry: Address
    console: Address

    @property
    def controllers(self) -> tuple[Node, ...]:
        return tuple(node for node in self.nodes if node.is_controller)

    @property
    def web_servers(self) -> dict[str, Address]:
        """The address of each web server, by its name. That is also its command, its folder and its user."""
        return {"registry": self.registry, "console": self.console}

    def bootstrap_servers(self, listener: str = "CLIENTS") -> str:
        return ",".join(str(node.listeners[listener]) for node in self.controllers)

    def check(self) -> None:
        """Raise `Usage` unless each listener has a port of its own, and can be reached from the other servers."""
        users: dict[Address, str] = {}
        for server, address in self._addresses():
            if address.port > PORT_MAX:
                raise Usage(f"{server} needs {len(LISTENERS)} consecutive ports, and the highest port is {PORT_MAX}")
            if (other := users.setdefault(address, server)) != server:
                raise Usage(
                    f"{other} and {server} would both listen on {address}: write HOST:PORT, and leave each node "
                    f"{len(LISTENERS)} consecutive ports"
                )
        if len({is_loopback(node.host) for node in self.nodes}) > 1:
            raise Usage("nodes on other machines cannot reach a node on a loopback address: use its machine's name")
        if len({bool(node.rack) for node in self.nodes}) > 1:
            raise Usage("either all nodes have a rack, or none: see --racks")

    def hosts_that_java_rejects(self) -> list[str]:
        names = [address.host for _, address in self._addresses() if ip_of(address.host) is None]
        return [name for name in dict.fromkeys(names) if not all(map(STRICT_LABEL.fullmatch, name.split(".")))]

    def _addresses(self) -> Iterator[tuple[str, Address]]:
        for node in self.nodes:
            yield from ((f"node {node.id}", address) for address in node.listeners.values())
        yield from ((f"the {name}", address) for name, address in self.web_servers.items())

    def to_json(self) -> str:
        servers = {name: address._asdict() for name, address in self.web_servers.items()}
        # If the file began with "cluster_id", `odradek apply FOLDER` would take it for declarations.
        fields = {"nodes": [node._asdict() for node in self.nodes], **servers, "cluster_id": self.cluster_id}
        return json.dumps(fields, indent=2) + "\n"


def layout_from_json(text: str) -> Layout:
    """Parse the result of `Layout.to_json`. Raises ValueError, KeyError or TypeError."""
    fields = json.loads(text)
    nodes = tuple(Node(**node) for node in fields["nodes"])
    return Layout(fields["cluster_id"], nodes, Address(**fields["registry"]), Address(**fields["console"]))


def parse_host(text: str, default_port: int) -> Address:
    """Parse HOST[:PORT], where the host is one that a certificate can have. Raises `Usage`."""
    address = parse_address(text.lower(), default_port)
    if address is not None and address.port and "%" not in address.host:
        ip = ip_of(address.host)
        if HOST_NAME.fullmatch(address.host) if ip is None else not ip.is_unspecified:
            return address
    quoted = ascii(without_login(text)[:80])
    raise Usage(f"{quoted} is not HOST[:PORT]: write the name or the IP address at which clients reach the machine")


def ip_of(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    with suppress(ValueError):
        return ipaddress.ip_address(host)
    return None


def is_loopback(host: str) -> bool:
    ip = ip_of(host)
    return host == "localhost" if ip is None else ip.is_loopback


def bind_address(address: Address) -> Address:
    """Where a server with this advertised address listens. A machine's public name often resolves to an address that
    the machine does not have (NAT), or to 127.0.1.1 (Debian). So the server listens on all addresses."""
    return address if is_loopback(address.host) else Address("::" if ":" in address.host else "", address.port)
