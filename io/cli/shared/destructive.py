"""How every command reports a step that removes, overwrites or resets something.

Invariant: the report is one line on standard error. It needs no reply, so scripts are not affected.
"""

import sys
from contextlib import suppress

from odradek.io.base.text import shown
from odradek.io.cli.shared.terminal import with_connection
from odradek.io.client import Client
from odradek.io.tools.destructive.steps import DestructiveStep


def announce(target: Client | str, step: DestructiveStep | None, *, preview: bool = False) -> None:
    """Print the step with the cluster that it concerns. None stands for a change that destroys nothing.

    A `target` that is no cluster is given as text, such as "Registry http://localhost:8081". With `preview`, the
    command only shows the step. Announce a step of many requests before the first one. Announce a single request when
    the cluster has accepted it, so that a refusal stays an error of one line.
    """
    if step is None:
        return
    name = target if isinstance(target, str) else f"Cluster {target.cluster_name}"
    with suppress(OSError):  # A closed standard error must not end a command between two changes.
        print(f"{'Preview' if preview else 'Warning'}: {shown(name)}: {with_connection(step.text)}", file=sys.stderr)
