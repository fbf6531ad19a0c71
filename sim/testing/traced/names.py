"""The name server and the network interfaces that a traced program sees.

libc, Go, Node and Netty have resolvers of their own, but all of them speak DNS (RFC 1035). Every name has an address.
Whether anything is there shows when the program connects, and the report can then give the name.
"""

import struct
from _socket import AF_INET, inet_aton
from typing import Final

from odradek.sim.testing.virtual.network import Network

DNS_PORT: Final = 53
HEADER_BYTES: Final = 12
LABEL_BYTES_MAX: Final = 63
TYPE_A: Final = 1
TYPE_PTR: Final = 12
CLASS_INTERNET: Final = 1
AUTHORITATIVE_RESPONSE: Final = 0x8580
NAME_OF_QUESTION: Final = 0xC000 | HEADER_BYTES
TTL_S: Final = 3600

NETLINK_HEADER: Final = struct.Struct("IHHII")
NLMSG_DONE: Final = 3
NLM_F_MULTI: Final = 2
RTM_NEWLINK: Final = 16
RTM_GETLINK: Final = 18
RTM_NEWADDR: Final = 20
RTM_GETADDR: Final = 22
ARPHRD_ETHER: Final = 1
UP_AND_RUNNING: Final = 0x41
INTERFACE_INDEX: Final = 2
INTERFACE_NAME: Final = b"eth0\0"
ADDRESS_ATTRIBUTE: Final = 1
LOCAL_ATTRIBUTE: Final = 2
NAME_ATTRIBUTE: Final = 3


def dns_response(query: bytes, network: Network) -> bytes:
    """Return the response to a query, or no bytes if the query is malformed."""
    labels = []
    at = HEADER_BYTES
    while at < len(query) and 0 < query[at] <= LABEL_BYTES_MAX:
        labels.append(query[at + 1 : at + 1 + query[at]].decode("latin-1").lower())
        at += 1 + query[at]
    if len(query) < at + 5 or query[at]:
        return b""
    kind = int.from_bytes(query[at + 1 : at + 3])
    value = b""
    if kind == TYPE_A:
        value = inet_aton(network.ip_address(".".join(labels)))
    elif kind == TYPE_PTR:
        address = ".".join(reversed(labels[:4]))
        if (name := network.host_name(address)) != address:
            parts = [part[:LABEL_BYTES_MAX] for part in name.encode().split(b".")]
            value = b"".join(bytes([len(part)]) + part for part in [*parts, b""])
    header = query[:2] + struct.pack("!5H", AUTHORITATIVE_RESPONSE, 1, bool(value), 0, 0)
    record = struct.pack("!3HIH", NAME_OF_QUESTION, kind, CLASS_INTERNET, TTL_S, len(value)) + value
    return header + query[HEADER_BYTES : at + 5] + (record if value else b"")


def interfaces(request: bytes, ip_address: str, port: int) -> list[bytes]:
    """Return the response to a request of rtnetlink(7) from the socket `port`. The machine has one interface."""
    _, kind, _, sequence, _ = NETLINK_HEADER.unpack_from(request.ljust(NETLINK_HEADER.size, b"\0"))
    address = inet_aton(ip_address)
    name = _attribute(NAME_ATTRIBUTE, INTERFACE_NAME)
    bodies = {}
    if kind == RTM_GETLINK:
        link = struct.pack("2xHiI4x", ARPHRD_ETHER, INTERFACE_INDEX, UP_AND_RUNNING)
        bodies[RTM_NEWLINK] = link + name + _attribute(ADDRESS_ATTRIBUTE, b"\x02\x00" + address)
    elif kind == RTM_GETADDR:
        addresses = _attribute(ADDRESS_ATTRIBUTE, address) + _attribute(LOCAL_ATTRIBUTE, address)
        bodies[RTM_NEWADDR] = struct.pack("BB2xI", AF_INET, 16, INTERFACE_INDEX) + addresses + name
    bodies[NLMSG_DONE] = bytes(4)
    return [
        NETLINK_HEADER.pack(NETLINK_HEADER.size + len(body), kind, NLM_F_MULTI, sequence, port) + body
        for kind, body in bodies.items()
    ]


def _attribute(kind: int, value: bytes) -> bytes:
    return struct.pack("HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)
