"""Lets the registry's tests import `schema_kit`, which stands beside them, in no package."""

import sys
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parent))
pytest.register_assert_rewrite("schema_kit")
