"""This script runs the command `odradek` with a hosts file as its only resolver: `hosts_file.py FILE serve …`.

A JVM does the same with `-Djdk.net.hosts.file`. The file is read for each look-up, so a test can make look-ups fail.
"""

import socket
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

from odradek.io.main import main

LOOK_UP_FAILED = "the hosts file lacks the name"
"""What is written to stderr for each failed look-up."""


def resolve_with(hosts: Path) -> None:
    system_look_up = socket.getaddrinfo

    def look_up(host: str | None, port: int, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0) -> Any:
        options = (port, family, type, proto, flags | socket.AI_NUMERICHOST)
        with suppress(socket.gaierror):
            return system_look_up(host, *options)
        if not flags & socket.AI_NUMERICHOST:
            for address, name in map(str.split, hosts.read_text().splitlines()):
                if name == host:
                    return system_look_up(address, *options)
            sys.stderr.write(f"{LOOK_UP_FAILED} {host}\n")
        raise socket.gaierror(socket.EAI_AGAIN, LOOK_UP_FAILED)

    socket.getaddrinfo = look_up


if __name__ == "__main__":
    resolve_with(Path(sys.argv[1]))
    sys.exit(main(sys.argv[2:]))
