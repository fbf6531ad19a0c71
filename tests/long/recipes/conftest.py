import os
import ssl
import sys
from functools import partial

import pytest

from tests.shipping.programs import copy_of_sources, output_of


@pytest.fixture
def source(tmp_path):
    return copy_of_sources(tmp_path / "source")


@pytest.fixture
def variables(tmp_path):
    """The variables of a user with a new virtual environment, and without Odradek on the PATH."""
    output_of(sys.executable, "-m", "venv", tmp_path / "venv")
    of_this_run = ("PYTHON", "PYTEST", "ODRADEK", "VIRTUAL_ENV")
    own = {name: value for name, value in os.environ.items() if not name.startswith(of_this_run)}
    # For a tool, uvx takes no Python of a virtual environment, and that in /usr/bin may be too old.
    path = f"{tmp_path}/venv/bin:{sys.base_prefix}/bin:/usr/bin:/bin"
    own |= {"PATH": path, "ODRADEK_BUILD": "pure", "PIP_COMPILE": "0"}
    own |= {"UV_CACHE_DIR": str(tmp_path / "uv"), "UV_HTTP_TIMEOUT": "180", "UV_PYTHON_DOWNLOADS": "never"}
    if trusted := ssl.get_default_verify_paths().cafile:  # uv may reach its index through a proxy of this network.
        own["SSL_CERT_FILE"] = trusted
    return own


@pytest.fixture
def shell(tmp_path, variables):
    """A function that runs a command in the user's empty folder `product`, and returns its standard output."""
    (tmp_path / "product").mkdir()
    return partial(output_of, "sh", "-ec", cwd=tmp_path / "product", env=variables)
