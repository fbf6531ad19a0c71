"""What the operator of a console has decided.  No request can change any of it."""

from collections.abc import Mapping
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import TYPE_CHECKING

from attrs import Factory, frozen

from odradek.io.tools.replay.letter_headers import Convention

if TYPE_CHECKING:
    from odradek.io.tools.values.decoders import Decoders
    from odradek.io.web.registry.decoding import Reader

COLOURS = ("blue", "green", "amber", "red")
LOOPBACK = (ip_network("127.0.0.0/8"), ip_network("::1"))


@frozen(kw_only=True)
class Options:
    """The settings with which the operator has started the web console. With `writable`, every visitor may change the
    cluster; otherwise only the users in `writers` may. `user_header` is the HTTP header that names the visitor, and is
    trusted only in requests from the networks `proxies`."""

    name: str = "local"
    """The name of the cluster in Burrow's API, in the labels of metrics, and in `--connect`."""
    title: str = Factory(lambda options: options.name, takes_self=True)
    """The name of the cluster on the pages."""
    colour: str = COLOURS[0]
    writable: bool = False
    writers: tuple[str, ...] = ()
    user_header: str | None = None
    proxies: tuple[IPv4Network | IPv6Network, ...] = LOOPBACK
    masks: tuple[str, ...] = ()
    hide_contents: bool = False
    interval_s: float = 10.0
    base_path: str = ""
    letter_headers: tuple[Convention, ...] = ()
    """The dead-letter headers of further frameworks."""
    decoders: Mapping[str, Decoders] = Factory(dict)
    """For the topics whose schemas are files, the decoders that replace `auto`."""
    schema_files: Mapping[str, Reader] = Factory(dict)
    """Those files, by FILE[:TYPE]."""

    @property
    def may_quote_keys(self) -> bool:
        """Whether a sentence about a cause may quote the key of a record. No mask is applied to such a sentence."""
        return not (self.hide_contents or self.masks)
