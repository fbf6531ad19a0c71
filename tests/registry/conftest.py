"""Lets the registry's tests import `schema_kit` and `pki`, which stand in folders, in no package."""

import sys
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parent))
sys.path.append(str(Path(__file__).parents[1] / "security"))
pytest.register_assert_rewrite("schema_kit")
