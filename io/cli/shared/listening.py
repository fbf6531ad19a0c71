"""This module opens the socket of `--listen`, for commands that serve metrics."""

import socket

from odradek.core.config.operating import http_address
from odradek.core.config.setting import ConfigError
from odradek.io.base.errors import Failed, Usage
from odradek.io.client.link import reason


def listening(text: str) -> socket.socket:
    """Open a listening socket on the address `text`, which is [HOST:]PORT. Raises `Usage` or `Failed`."""
    try:
        host, port = http_address(text)
        return socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
    except ConfigError as error:
        raise Usage(f"--listen {error.message}") from None
    except OSError as error:
        why = reason(error).partition(" (")[0]
        raise Failed(f"cannot listen on {text} ({why}): choose another address with --listen") from None
