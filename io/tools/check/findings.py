"""This module defines what a check can find: a gap, or something that it could not check."""

import shlex
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from odradek.io.base.advice import Option
from odradek.io.client.errors import ClientError, ServerError, TimedOut, Unreachable, is_denied

CLUSTER = "cluster"
"""The resource of a finding that concerns no single topic, group, broker or listener."""


class Command(NamedTuple):
    """A `Command` is a recommended call of `odradek`.  It is kept as words, because names come from the cluster, and
    must stay names when the user pastes the command into a shell."""

    verb: str
    """The subcommand, such as "topic alter"."""
    operands: Sequence[str] = ()
    options: Sequence[str] = ()

    def line(self, connection: Sequence[Option]) -> str:
        """Return the command, quoted for a POSIX shell, with the options in `connection` added."""
        options = [*self.options, *(word for option in connection for word in option)]
        if any(operand.startswith("-") for operand in self.operands):  # A topic's name may look like an option.
            return f"odradek {self.verb} {shlex.join([*options, '--', *self.operands])}"
        return f"odradek {self.verb} {shlex.join([*self.operands, *options])}"


class Gap(NamedTuple):
    """A `Gap` is one way in which one resource is not ready for production."""

    resource: str
    """The name of the topic, group, listener or setting, a `broker_resource`, or `CLUSTER`.  Waivers match it."""
    text: str
    advice: str
    commands: Sequence[Command] = ()
    """The commands that close the gap, in order.  There are none if a node's file or an application must change."""


class Unchecked(NamedTuple):
    """An `Unchecked` reports that a check could not be made for a resource."""

    resource: str
    reason: str
    """The reason does not repeat the resource where that is possible, so that equal reasons can be shown once."""


Findings = Iterator[Gap | Unchecked]


def unchecked(resource: str, error: ClientError, right: str) -> Unchecked:
    """Report that a request about `resource` has failed.  `right` is the right that the request needs."""
    if isinstance(error, ServerError) and is_denied(error):
        return Unchecked(resource, f"this user lacks the right {right} ({error.code.name})")
    if isinstance(error, TimedOut):
        return Unchecked(resource, "the cluster did not respond within the timeout")
    return Unchecked(resource, error.reason if isinstance(error, Unreachable) else str(error))


def broker_resource(broker_id: int | str) -> str:
    """Return the name of a broker as the resource of a finding."""
    return f"broker-{broker_id}"


def on_nodes(nodes: Sequence[str]) -> str:
    """Return a text such as "on nodes 1, 2"."""
    return f"on {'nodes' if len(nodes) > 1 else 'node'} {', '.join(nodes)}"


def set_on_topic(topic: str, setting: str) -> Command:
    """Return the command that sets `setting`, given as NAME=VALUE, on a topic."""
    return Command("topic alter", [topic], ["-c", setting])
