"""This module implements the operators of the community modules Json and IOUtils that the trace modules use.

Invariant: a file yields the same values as with TLC's own modules: arrays are sequences, and objects are records.
"""

import json
import os
from pathlib import Path
from typing import Final

from odradek.specs.checker.notation import plain
from odradek.specs.tla.values import EvalError, Value, from_python, show

LINES_MAX: Final = 1_000_000


def lines_of(name: Value) -> Value:
    """Implement ndJsonDeserialize: return a sequence with one value for each line of the file."""
    if name.__class__ is not str:
        raise EvalError(f"{show(name)} is no file name")
    entries: list[Value] = []
    try:
        with Path(name).open(encoding="utf-8") as file:
            for number, line in enumerate(file, 1):
                if number > LINES_MAX:
                    raise EvalError(f"{name} has more than {LINES_MAX} lines")
                entries.append(plain(json.loads(line)))
    except (OSError, ValueError) as error:
        raise EvalError(f"{name}: line {len(entries) + 1}: {error}") from error
    return tuple(entries)


ENVIRONMENT: Final[Value] = from_python(dict(os.environ))
"""IOEnv: the environment when the process began."""
