"""The table of workloads in `sim/README.md` is made from `WORKLOADS`, and from the docstrings of their modules."""

import re
from importlib import import_module

from odradek.sim.workloads.table import WORKLOADS
from tests.docs.markdown import ROOT, table

README = ROOT / "sim" / "README.md"
MARK = "<!-- The next table is written by `python -m tests.docs` (tests/docs/workloads.py). Do not edit it. -->\n\n"


def with_table(readme: str) -> str:
    """Return the text of the README with the current table behind `MARK`."""
    before, after = readme.split(MARK)
    _, _, rest = after.partition("\n\n")
    return f"{before}{MARK}{table(('workload', 'what it does'), map(_row, sorted(WORKLOADS)))}\n\n{rest}"


def _row(name: str) -> tuple[str, str]:
    module = import_module(WORKLOADS[name].extend.__module__)
    sentence = re.match(rf"(?:The workload )?`{name}` (.*?\.)(?: |$)", " ".join(module.__doc__.split()))
    assert sentence, f"the docstring of {module.__name__} must begin with: The workload `{name}` ..."
    return f"[`{name}`](workloads/{module.__name__.rpartition('.')[2]}.py)", sentence[1]
