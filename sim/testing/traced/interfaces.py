"""The network interfaces that a traced program sees: the loopback, and one with the address of its service.

Programs derive ids from them, so the real ones would keep a seed from repeating on another machine. libc and Go list
them with rtnetlink(7), and the JVM with the ioctls of netdevice(7).
"""

import struct
from _socket import AF_INET, inet_aton
from typing import Final, NamedTuple

NETLINK_HEADER: Final = struct.Struct("IHHII")
NLMSG_DONE: Final = 3
NLM_F_MULTI: Final = 2
RTM_NEWLINK: Final = 16
RTM_GETLINK: Final = 18
RTM_NEWADDR: Final = 20
RTM_GETADDR: Final = 22
ADDRESS_ATTRIBUTE: Final = 1
LOCAL_ATTRIBUTE: Final = 2
NAME_ATTRIBUTE: Final = 3

SIOCGIFCONF: Final = 0x8912
SIOCGIFFLAGS: Final = 0x8913
SIOCGIFADDR: Final = 0x8915
SIOCGIFNETMASK: Final = 0x891B
SIOCGIFMTU: Final = 0x8921
SIOCGIFHWADDR: Final = 0x8927
SIOCGIFINDEX: Final = 0x8933
IOCTLS: Final = (SIOCGIFCONF, SIOCGIFFLAGS, SIOCGIFADDR, SIOCGIFNETMASK, SIOCGIFMTU, SIOCGIFHWADDR, SIOCGIFINDEX)
IFREQ: Final = struct.Struct("16s24s")
"""The name of an interface, and one of its properties."""

ARPHRD_ETHER: Final = 1
UP_AND_RUNNING: Final = 0x41
IFF_LOOPBACK: Final = 8
PREFIX_BITS: Final = 16
MTU: Final = 1500


class Interface(NamedTuple):
    number: int
    name: bytes
    flags: int
    address: bytes
    mac_address: bytes

    def ioctl_result(self, request: int) -> bytes:
        """Return the `ifreq` with the property that an ioctl requests."""
        properties = {
            SIOCGIFFLAGS: struct.pack("H", self.flags),
            SIOCGIFADDR: struct.pack("H2x4s", AF_INET, self.address),
            SIOCGIFNETMASK: struct.pack("H2x4s", AF_INET, b"\xff" * (PREFIX_BITS // 8)),
            SIOCGIFMTU: struct.pack("i", MTU),
            SIOCGIFHWADDR: struct.pack("H6s", ARPHRD_ETHER, self.mac_address),
            SIOCGIFINDEX: struct.pack("i", self.number),
        }
        return IFREQ.pack(self.name, properties[request])


def interfaces_of(ip_address: str) -> list[Interface]:
    """Return the interfaces of the machine with this address."""
    return [
        Interface(1, b"lo", UP_AND_RUNNING | IFF_LOOPBACK, inet_aton("127.0.0.1"), bytes(6)),
        Interface(2, b"eth0", UP_AND_RUNNING, inet_aton(ip_address), b"\x02\x00" + inet_aton(ip_address)),
    ]


def netlink_response(request: bytes, interfaces: list[Interface], port: int) -> list[bytes]:
    """Return the messages for a request from the netlink socket `port`. All other tables, such as routes, are empty."""
    _, requested, _, sequence, _ = NETLINK_HEADER.unpack_from(request.ljust(NETLINK_HEADER.size, b"\0"))
    bodies = []
    for interface in interfaces:
        name = _attribute(NAME_ATTRIBUTE, interface.name + b"\0")
        if requested == RTM_GETLINK:
            fields = struct.pack("2xHiI4x", ARPHRD_ETHER, interface.number, interface.flags)
            bodies.append((RTM_NEWLINK, fields + name + _attribute(ADDRESS_ATTRIBUTE, interface.mac_address)))
        elif requested == RTM_GETADDR:
            fields = struct.pack("BB2xI", AF_INET, PREFIX_BITS, interface.number)
            addresses = b"".join(_attribute(kind, interface.address) for kind in (ADDRESS_ATTRIBUTE, LOCAL_ATTRIBUTE))
            bodies.append((RTM_NEWADDR, fields + addresses + name))
    return [
        NETLINK_HEADER.pack(NETLINK_HEADER.size + len(body), kind, NLM_F_MULTI, sequence, port) + body
        for kind, body in (*bodies, (NLMSG_DONE, bytes(4)))
    ]


def _attribute(kind: int, value: bytes) -> bytes:
    return struct.pack("HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)
