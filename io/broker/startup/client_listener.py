"""How an address that is chosen at the start of a node, as with `--listen`, changes the listeners in its settings.

The *client listener* is the listener that gets this address. It keeps the name that the settings give it.

The rule for `advertised.listeners`: a node on a port that Odradek picks advertises that port. An address that the
user wrote without knowing the port would send clients elsewhere, perhaps to another broker. So it is removed, and the
node advertises its own address. A user who chose the port keeps the address, which may be that of a proxy.
"""

from collections.abc import Mapping

from odradek.core.config.address import Address, parse_address, why_invalid_host, without_login
from odradek.core.config.node import first_beside_secured, listener_name

CLIENTS = "PLAINTEXT"
"""The name of the client listener, unless the settings have another."""

ADVERTISED = "advertised.listeners"
LOOPBACK_HOSTS = ("localhost", "127.0.0.1", "::1")


def entries_of(properties: Mapping[str, str], setting: str) -> list[str]:
    """The elements of a setting that is a list, such as the NAME://HOST:PORT of `listeners`."""
    return [entry.strip() for entry in properties.get(setting, "").split(",") if entry.strip()]


def address_of(entry: str) -> Address | None:
    """The address in NAME://HOST:PORT, or None if it is invalid."""
    return parse_address(entry.partition("://")[2])


def client_listener_name(properties: Mapping[str, str]) -> str:
    """Return the name of the client listener: PLAINTEXT if there is such a listener, or else the first listener that
    the nodes do not use among themselves.

    The inter-broker listener serves clients too if there is no other. But if it has a fixed port, and the map of
    protocols provides for PLAINTEXT, the client listener is opened beside it.
    """
    if secured := first_beside_secured(properties):
        return secured
    mapped = _names(properties, "listener.security.protocol.map")
    between_brokers = _names(properties, "inter.broker.listener.name")
    named = _names(properties, "listeners") + between_brokers + _names(properties, ADVERTISED)
    usable = [name for name in named if name in mapped and name not in _names(properties, "controller.listener.names")]
    if not usable or CLIENTS in usable:
        return CLIENTS
    name = min(usable, key=lambda name: name in between_brokers)
    opened = _address_named(properties, "listeners", name)
    return CLIENTS if name in between_brokers and CLIENTS in mapped and opened and opened.port else name


def client_entry(properties: Mapping[str, str], setting: str) -> str:
    """The entry of the client listener in `listeners` or in `advertised.listeners`, or ""."""
    name = client_listener_name(properties)
    return next((entry for entry in entries_of(properties, setting) if listener_name(entry) == name), "")


def unopened_listeners(properties: Mapping[str, str]) -> list[str]:
    """Return the entries of `listeners` that `listen_on` removes: the further listeners for clients. They all stay if
    one of them has TLS or SASL."""
    if first_beside_secured(properties):
        return []
    for_nodes = _names(properties, "controller.listener.names") + _names(properties, "inter.broker.listener.name")
    opened = (client_listener_name(properties), *for_nodes)
    return [entry for entry in entries_of(properties, "listeners") if listener_name(entry) not in opened]


def listen_on(properties: dict[str, str], address: str) -> None:
    """Give the client listener this address, and remove the `unopened_listeners` with their advertised addresses."""
    name = client_listener_name(properties)
    unopened = [listener_name(entry) for entry in unopened_listeners(properties)]
    others = _entries_without(properties, "listeners", [name, *unopened])
    properties["listeners"] = ",".join((f"{name}://{address}", *others))
    stop_advertising(properties, unopened)


def advertise(properties: dict[str, str], address: str) -> None:
    """Advertise this address for the client listener."""
    name = client_listener_name(properties)
    properties[ADVERTISED] = ",".join((f"{name}://{address}", *_entries_without(properties, ADVERTISED, [name])))


def stop_advertising(properties: dict[str, str], names: list[str]) -> None:
    """Remove the advertised addresses of these listeners."""
    if others := _entries_without(properties, ADVERTISED, names):
        properties[ADVERTISED] = ",".join(others)
    else:
        properties.pop(ADVERTISED, None)


def leads_elsewhere(advertised_entry: str, listening: Address) -> bool:
    """Whether an entry of `advertised.listeners` is known to name another address than that of its listener. The
    advertised port 0 stands for the listener's own. The node reports an invalid entry later."""
    advertised = address_of(advertised_entry)
    if advertised is None or why_invalid_host(advertised.host) or not advertised.port:
        return False
    is_other_host = listening.host in LOOPBACK_HOSTS and advertised.host not in LOOPBACK_HOSTS
    return is_other_host or advertised.port != listening.port


def apply_address_options(properties: dict[str, str], listen: str | None, advertised: str | None) -> list[str]:
    """Apply the HOST:PORT of `--listen` and `--advertise`, and the rule of this module. Returns warnings for the user.

    An address that is given with `--advertise` always stays.
    """
    warnings = []
    if listen is not None:
        unopened = unopened_listeners(properties)
        warnings += [f"{without_login(entry)} is not opened: --listen or --port replaces it" for entry in unopened]
        listen_on(properties, listen)
    if advertised is not None:
        advertise(properties, advertised)
    client_name = client_listener_name(properties)
    for entry in entries_of(properties, ADVERTISED):
        name = listener_name(entry)
        listening = _address_named(properties, "listeners", name)
        if listening is None or not leads_elsewhere(entry, listening):
            continue
        if not listening.port and not (name == client_name and advertised is not None):
            stop_advertising(properties, [name])
            warnings.append(replaced_warning(entry, "a free port"))
        elif name == client_name and listen is not None:
            warnings.append(kept_warning(entry, str(listening)))
    return warnings


def replaced_warning(advertised_entry: str, where: str) -> str:
    return (
        f"{ADVERTISED}: this broker listens on {where}, and advertises that instead of {advertised_entry}. "
        "To keep that address, as for a proxy, choose the broker's port too"
    )


def kept_warning(advertised_entry: str, where: str) -> str:
    return (
        f"{ADVERTISED}: this broker listens on {where}, but sends its clients to {advertised_entry}. "
        "Remove that address, unless it leads to this broker, as a proxy does"
    )


def _names(properties: Mapping[str, str], setting: str) -> list[str]:
    return [listener_name(entry) for entry in entries_of(properties, setting)]


def _entries_without(properties: Mapping[str, str], setting: str, names: list[str]) -> list[str]:
    return [entry for entry in entries_of(properties, setting) if listener_name(entry) not in names]


def _address_named(properties: Mapping[str, str], setting: str, name: str) -> Address | None:
    return next((address_of(entry) for entry in entries_of(properties, setting) if listener_name(entry) == name), None)
