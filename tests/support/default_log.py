"""This module shows what a node in a `Lab` would have written to its log at the default level."""

import io
import json
from typing import Any
from unittest.mock import patch

from odradek.io.broker.logs.notes import Notes
from tests.support.lab import Lab


def default_log(lab: Lab, text: str) -> list[dict[str, Any]]:
    """Return the fields of the lines with this text, as if all notes had come at the same time."""
    stream = io.StringIO()
    notes = Notes(stream, "warning", "json")
    with patch("odradek.io.broker.logs.warning_rate.WINDOW_S", 86_400):
        for note in lab.notes:
            if note.text == text:
                notes.tell(text, **note.fields)
    return [json.loads(line) for line in stream.getvalue().splitlines()]
