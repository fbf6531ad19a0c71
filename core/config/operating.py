"""This module defines the settings for observing a node: its HTTP listener, the names of its metrics, and its log.

Invariant: the HTTP listener is off unless it is set, and on the loopback address unless a host is named.
"""

from typing import Final

from odradek.core.config.address import Address, parse_address, why_invalid_host, without_login
from odradek.core.config.setting import ConfigError, ConfigType, Setting, shown

LEVELS: Final = ("debug", "info", "warning", "error")
FORMATS: Final = ("text", "json")

OPERATING: Final = (
    Setting(
        "audit.log.enable",
        ConfigType.BOOLEAN,
        "false",
        "Whether the node logs each administrative change, failed login and denied request, and who reads and writes "
        "each topic. A setting of Odradek.",
    ),
    Setting(
        "clock.jump.wait.ms",
        ConfigType.LONG,
        "600000",
        "Milliseconds after a jump of its clock in which a node deletes nothing by age, even if its peers have the "
        "same time. A setting of Odradek.",
        minimum=0,
    ),
    Setting(
        "clock.skew.max.ms",
        ConfigType.LONG,
        "300000",
        "Milliseconds by which a clock may jump, or differ from the majority of the nodes, and still be trusted. A "
        "setting of Odradek.",
        minimum=10_000,
    ),
    Setting(
        "connections.max.stall.ms",
        ConfigType.LONG,
        "30000",
        "Milliseconds after which a connection is closed that moves no byte in the middle of a request or a response. "
        "A setting of Odradek.",
        minimum=1000,
    ),
    Setting(
        "http.allowed.hosts",
        ConfigType.LIST,
        "",
        "The host names under which http.listener answers, besides localhost and IP addresses. If it is empty, a "
        "listener beyond loopback answers under every name. A setting of Odradek.",
    ),
    Setting(
        "http.listener",
        ConfigType.STRING,
        None,
        "Where /metrics, /healthz and /readyz are served: HOST:PORT, or PORT for this machine only. A setting of "
        "Odradek.",
    ),
    Setting(
        "http.metrics.names",
        ConfigType.STRING,
        "suffixed",
        "The spelling of Kafka's metrics: 'suffixed' (bytesin_total) or 'flat' (bytesinpersec). A setting of Odradek.",
        choices=("suffixed", "flat"),
    ),
    Setting(
        "logger.level",
        ConfigType.STRING,
        "warning",
        "The log level at the start; the broker logger 'root' changes it later. A setting of Odradek.",
        choices=LEVELS,
    ),
    Setting(
        "logger.format", ConfigType.STRING, "text", "The format of log lines. A setting of Odradek.", choices=FORMATS
    ),
    Setting(
        "testing.faults.enable",
        ConfigType.BOOLEAN,
        "false",
        "For tests only: clients may tell this node to fail requests (odradek fault). A setting of Odradek.",
    ),
)


def http_address(text: str) -> Address:
    """The host and the port in a value of `http.listener`.  Raises `ConfigError`."""
    found = parse_address(text if ":" in text else f":{text}")
    if found is None:
        quoted = ascii(shown(without_login(text)))
        raise ConfigError(
            "http.listener", f"{quoted} is not PORT or HOST:PORT, such as 9404, 0.0.0.0:9404 or [::1]:9404"
        )
    if why := why_invalid_host(found.host):
        raise ConfigError("http.listener", why)
    return Address(found.host or "127.0.0.1", found.port)


def why_not_a_host_name(name: str) -> str | None:
    """Why an HTTP server cannot allow `name`, which it compares with the host in the Host header; None if it can."""
    if ":" in name or "/" in name:
        return f"{shown(without_login(name))!r} is not a host name: leave out the scheme and the port"
    return None
