"""The reference of error codes has every code once, and a cause for each one that the core uses."""

import re

from odradek.core.errors import ErrorCode
from tests.docs.markdown import ROOT
from tests.docs.reference.error_codes import NEVER_SENT


def test_each_code_has_an_entry_or_is_listed_at_the_end():
    text = (ROOT / "docs/reference/error-codes.md").read_text("utf-8")
    named = re.findall(r"### (\w+)\s+Code (-?\d+)", text) + re.findall(r"`([A-Z_]+)`\s+\((\d+)\)", text)

    assert sorted(named) == sorted((code.name, str(code.value)) for code in ErrorCode if code is not ErrorCode.NONE)


def test_the_core_does_not_use_the_codes_that_it_never_sends():
    sources = [path for path in (ROOT / "core").rglob("*.py") if path != ROOT / "core/errors.py"]
    used = {name for path in sources for name in re.findall(r"ErrorCode\.(\w+)", path.read_text("utf-8"))}

    assert {code.name for code in NEVER_SENT} & used == {"INVALID_FETCH_SIZE"}, "the core only translates that code"
