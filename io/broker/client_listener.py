"""How the options `--listen` and `--advertise` change the listeners in a node's settings."""

from collections.abc import Mapping

from odradek.core.config.address import Address, parse_address
from odradek.core.config.node import first_beside_secured, listener_name

CLIENTS = "PLAINTEXT"
"""The name of the client listener that the command-line options configure."""


def set_client_listener(properties: dict[str, str], setting: str, address: str) -> None:
    """Put the address from `--listen` or `--advertise` into `setting`, as the listener for clients. The listeners for
    nodes stay as in the file. If the file has TLS or SASL for clients, only the address of their first listener
    changes."""
    if secured := first_beside_secured(properties):
        rest = [
            entry
            for entry in properties.get(setting, "").split(",")
            if entry.strip() and listener_name(entry) != secured
        ]
        properties[setting] = ",".join((f"{secured}://{address}", *rest))
        return
    named = f"{properties.get('controller.listener.names', '')},{properties.get('inter.broker.listener.name', '')}"
    nodes = {name.strip().upper() for name in named.split(",")} - {CLIENTS}
    old = [entry.strip() for entry in properties.get(setting, "").split(",")]
    kept = [entry for entry in old if entry and entry.partition("://")[0].upper() in nodes]
    properties[setting] = ",".join((f"{CLIENTS}://{address}", *kept))


def replaced_listeners(properties: Mapping[str, str]) -> list[tuple[str, Address | None]]:
    """Return the entries of `listeners` that `--listen` replaces, each with its address, or None if that is invalid."""
    changed = dict(properties)
    set_client_listener(changed, "listeners", "")
    kept = [entry.strip() for entry in changed["listeners"].split(",")]
    entries = [entry.strip() for entry in properties.get("listeners", "").split(",")]
    return [(entry, parse_address(entry.partition("://")[2])) for entry in entries if entry and entry not in kept]
