import pytest

from tests.shipping.programs import copy_of_sources


@pytest.fixture
def source(tmp_path):
    return copy_of_sources(tmp_path / "source")
