"""This module has what a parent process needs to run `odradek serve`: the command, the time that it may take to stop,
and the escaping for its config file."""

from odradek.io.base.program import module_command

SERVE = (*module_command("odradek.io.main"), "serve")
STOP_TIMEOUT_S = 35.0

ERROR_LOG_VARIABLE = "ODRADEK_ERROR_LOG"
"""Names a file to which a node also appends its ERROR lines.  Unlike the variables for settings, it is passed on to
the nodes that a supervisor or a test starts."""

START_CLIENT_ID = "odradek-start"
STARTER_CLIENT_IDS = (START_CLIENT_ID, "odradek-init", "odradek-registry")
"""The client ids with which a starter waits for its cluster, creates the declared topics, and runs a registry."""


def escaped(text: str) -> str:
    """Escape text for use as a key or a value in a properties file."""
    for char in "\\=: #!":
        text = text.replace(char, "\\" + char)
    return text.replace("\n", "\\n").replace("\r", "\\r")
