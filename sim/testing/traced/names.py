"""The name server that a traced program sees.

libc, Go, Node and Netty have resolvers of their own, but all of them speak DNS (RFC 1035). Every name has an address.
Whether anything is there shows when the program connects, and the report can then give the name.
"""

import struct
from _socket import inet_aton
from collections.abc import Sequence
from typing import Final

from odradek.sim.testing.network.addresses import LOCALHOST, Network

DNS_PORT: Final = 53
HEADER_BYTES: Final = 12
LABEL_BYTES_MAX: Final = 63
TYPE_A: Final = 1
TYPE_PTR: Final = 12
CLASS_INTERNET: Final = 1
AUTHORITATIVE_RESPONSE: Final = 0x8580
NAME_OF_QUESTION: Final = 0xC000 | HEADER_BYTES
TTL_S: Final = 3600


def resolver_files(network: Network, nodes: Sequence[str]) -> dict[bytes, str]:
    """Return the text of each file that configures the resolvers. The nodes are in /etc/hosts, because a client that
    gets no connection looks them up many times a second, and a query costs twenty stops more than that file."""
    return {
        b"/etc/hosts": "".join(f"{network.ip_address(host)} {host}\n" for host in (LOCALHOST, *nodes)),
        b"/etc/resolv.conf": "nameserver 127.0.0.53\n",
        b"/etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
    }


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
