"""This module has the options `--listen` and `--allow-host` of commands that serve HTTP."""

import argparse
import socket

from odradek.core.config.operating import http_address, why_not_a_host_name
from odradek.core.config.setting import ConfigError
from odradek.io.base.binding import bind
from odradek.io.base.errors import Failed, Usage
from odradek.io.client.link import reason


def listening(text: str) -> socket.socket:
    """Open a listening socket on the address `text`, which is [HOST:]PORT. Raises `Usage` or `Failed`."""
    try:
        return bind(*http_address(text))
    except ConfigError as error:
        raise Usage(f"--listen {error.message}") from None
    except OSError as error:
        raise Failed(f"cannot listen on {text} ({reason(error)}): choose another address with --listen") from None


def add_allow_host_option(options: argparse._ActionsContainer) -> None:
    """Add `--allow-host`, whose names go to `HostCheck`."""
    about = "a name under which this server is reached, such as that of a proxy; may be repeated"
    options.add_argument("--allow-host", type=_host_name, metavar="NAME", action="append", default=[], help=about)


def _host_name(text: str) -> str:
    if why := why_not_a_host_name(text):
        raise argparse.ArgumentTypeError(why)
    return text.lower()
