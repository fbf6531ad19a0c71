"""The pages of `docs/reference/` that are made from the code, or from the changelog.

A module for each page has a function `parts()`, which yields its paragraphs, headings and tables.  To add a page, add
its module to `PAGES` and a link to `docs/README.md`.
"""

from importlib import import_module

from tests.docs.markdown import ROOT, wrapped

FOLDER = ROOT / "docs" / "reference"
PAGES = ("apis", "commands", "differences", "error-codes", "metrics", "settings", "upgrade-actions")


def page(name: str) -> str:
    """What `docs/reference/NAME.md` must contain."""
    module = name.replace("-", "_")
    head = f"<!-- Written by `python -m tests.docs` (tests/docs/reference/{module}.py). Do not edit. -->"
    return wrapped("\n\n".join([head, *import_module(f"{__name__}.{module}").parts()]) + "\n")
