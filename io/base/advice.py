"""This module finds the commands that a message recommends, and adds the options with which they reach the reader's
cluster.

A message writes such a command between backticks, as in "`odradek topic list` shows the topics", and leaves out the
address and the login.  The code that shows the message adds them, because only that code knows how the cluster was
reached.
"""

import re
import shlex
from collections.abc import Sequence

from odradek.io.base.text import shown

RECOMMENDED_COMMAND = re.compile(r"(?<=`)odradek [^`]+(?=`)|(?<=\(see )odradek cluster health[^)]*(?=\))")

CLUSTER_COMMAND = re.compile(
    r"odradek (?:acl|apply|backup|broker|cluster(?! dev| serve)|consume|export|fault|group|mirror|partition|produce"
    r"|quota|restore|sql|token|topic|trash|erase|txn|user)(?: |$)"
)
"""The beginnings of the commands that connect to brokers.  The others, such as `odradek log`, have no option `-b`."""

Option = tuple[str, str]
"""A flag and its value, such as `("-b", "node1:9092")`."""


def recommended_commands(message: str) -> list[str]:
    """The commands that the message recommends, in its order."""
    return RECOMMENDED_COMMAND.findall(message)


def with_connection_options(message: str, options: Sequence[Option]) -> str:
    """The message, with these options at the end of each command that connects to brokers.  A command that names its
    brokers already keeps them, and gets only the other options."""

    def completed(found: re.Match[str]) -> str:
        command = found[0]
        if not CLUSTER_COMMAND.match(command):
            return command
        names_brokers = "-b" in command.split()
        missing = [shlex.join(option) for option in options if not (names_brokers and option[0] == "-b")]
        return " ".join([command, *missing])

    return RECOMMENDED_COMMAND.sub(completed, message)


def escaped(text: str) -> str:
    """Escape the control characters in a client's text, and the marks by which a recommended command is found."""
    return shown(text).replace("`", r"\x60").replace("(see odradek", r"\x28see odradek")
