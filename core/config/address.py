"""This module parses HOST:PORT in the forms that Kafka accepts: in a setting, an option or a list of brokers.

Hosts are not looked up, and the caller decides what an empty host means.

Invariant: `parse_address(str(address)) == address`.
"""

import re
from typing import Final, NamedTuple

PORT_MAX: Final = 65_535

_HOST: Final = r"[^\s\x00-\x1f/,\[\]]{1,255}"
_FORM: Final = re.compile(rf"(?:\[({_HOST})\]|({_HOST}))?:0{{0,9}}([0-9]{{1,5}})")
_NOT_IN_A_HOST: Final = re.compile(r"[^0-9a-zA-Z%._:-]")


class Address(NamedTuple):
    """A host and a port. An IPv6 host is stored without brackets; `__str__` adds them."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_address(text: str, default_port: int | None = None) -> Address | None:
    """Parse `HOST:PORT`, `:PORT`, `[IPV6]:PORT` or `IPV6:PORT`, and return None for any other text. The host may be
    empty, and the port may be 0. If `default_port` is given, a host without a port is accepted too."""
    if default_port is not None and _lacks_port(text):
        text = f"{text}:{default_port}"
    match = _FORM.fullmatch(text)
    if match is None:
        return None
    host, port = match[1] or match[2] or "", int(match[3])
    return Address(host, port) if port <= PORT_MAX and host.count(":") != 1 else None


def why_invalid_host(host: str) -> str:
    """Return why Kafka would refuse this host in a setting or an option, or "" if it would not.

    `parse_address` accepts more, because the metadata of a cluster may have any host that an earlier release accepted.
    """
    found = _NOT_IN_A_HOST.search(host)
    if found is None:
        return ""
    quoted = ascii(without_login(host)[:80])
    return f"{quoted} cannot be a host, because it has {found[0]!a}: write a host name or an IP address"


def without_login(text: str) -> str:
    """Return an address for a message, with stars in place of a `USER:PASSWORD@`. The `ID@` of a voter stays."""
    login, _, address = text.rpartition("@")
    if ":" not in login:
        return text
    return f"{login.removesuffix(without_protocol(login))}***@{address}"


def without_protocol(text: str) -> str:
    """Strip a prefix such as `PLAINTEXT://` from an address. Kafka ignores the protocol of an address to connect to."""
    return text.partition("://")[2] if "://" in text else text


def _lacks_port(text: str) -> bool:
    """Whether `text` is a host without a port.

    In an IPv6 address without brackets, the last number is a port if it follows a whole address and is at least 1024:
    `::1:9092` has a port, `fe80::1:2` has none.
    """
    if text.startswith("["):
        return text.endswith("]")
    host, colon, last = text.rpartition(":")
    if ":" not in host:
        return bool(text) and not colon
    whole = "::" in host or host.count(":") == 7
    return not (whole and last.isascii() and last.isdigit() and int(last[:6]) >= 1024)
