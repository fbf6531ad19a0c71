"""These helpers start nodes with the audit log, and read its lines."""

from odradek.core.base.notes import AUDIT_LINE
from tests.support.exchanges import booted, create, find
from tests.support.secured import SETTINGS

AUDITING = {"audit.log.enable": "true"}


def audited_node():
    """Return a node with an authorizer, the topic `t` and a group coordinator, and a client that is a super user."""
    lab, client = booted(config=SETTINGS | AUDITING)
    create(client, "t", retention_ms="-1")
    find(client, "g")
    lab.notes.clear()
    return lab, client


def new_lines(labs, fields):
    """Return these fields of the audit lines that a node, or each of several, has written since the last call."""
    lines = []
    for lab in [labs] if hasattr(labs, "notes") else labs:
        lines += [note.fields for note in lab.notes if note.text == AUDIT_LINE]
        lab.notes.clear()
    return [tuple(line[name] for name in fields.split()) for line in lines]
