"""What the operator of a console has decided.  No request can change any of it."""

from ipaddress import IPv4Network, IPv6Network, ip_network

from attrs import Factory, frozen

from odradek.io.tools.replay.letter_headers import Convention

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

    @property
    def may_quote_keys(self) -> bool:
        """Whether a sentence about a cause may quote the key of a record. No mask is applied to such a sentence."""
        return not (self.hide_contents or self.masks)
