"""The hint for a missing extra fits the tool that installed Odradek."""

import json
import sys

import pytest

from odradek.io.base.installer import install_command

METADATA = """Name: odradek
Version: 1.2.3
Requires-Dist: attrs>=23
Requires-Dist: odradek[console,tiering]; extra == "all"
Requires-Dist: pytest>=8; extra == "console"
Requires-Dist: pytest>=8; extra == "tiering"
Requires-Dist: not-installed<2; extra == "tiering"
"""


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Make the process see an environment as the given tool leaves it."""

    def install(installer, folder="venv", marker=None, origin=None):
        info = tmp_path / folder / "odradek-1.2.3.dist-info"
        info.mkdir(parents=True)
        (info / "METADATA").write_text(METADATA)
        (info / "INSTALLER").write_text(installer + "\n")
        if marker:
            (info.parent / marker).touch()
        if origin:
            (info / "direct_url.json").write_text(json.dumps(origin))
        monkeypatch.setattr(sys, "prefix", str(info.parent))
        monkeypatch.syspath_prepend(info.parent)

    return install


@pytest.mark.parametrize(
    ("environment", "command"),
    [
        (("pip",), "pip install 'odradek[sql]'"),
        (("uv",), "uv pip install --compile-bytecode 'odradek[sql]'"),
        (("pip", "venv", "pipx_metadata.json"), "pipx install --force 'odradek[console,sql]==1.2.3'"),
        (("uv", "venv", "uv-receipt.toml"), "uv tool install --compile-bytecode 'odradek[console,sql]==1.2.3'"),
        (("uv", "archive-v0/abc"), "uvx --compile-bytecode --from 'odradek[console,sql]==1.2.3' odradek"),
    ],
)
def test_each_tool_gets_its_own_command(install, environment, command):
    install(*environment)
    assert install_command("sql") == command


@pytest.mark.parametrize(
    ("origin", "source"),
    [
        ({"url": "file:///my%20code", "dir_info": {}}, "file:///my%20code"),
        ({"url": "file:///code", "vcs_info": {"vcs": "git", "commit_id": "abc"}}, "git+file:///code@abc"),
    ],
)
def test_a_new_environment_gets_odradek_from_the_same_source(install, origin, source):
    install("uv", marker="uv-receipt.toml", origin=origin)
    assert install_command("sql") == f"uv tool install --compile-bytecode 'odradek[console,sql] @ {source}'"


@pytest.mark.parametrize(
    ("installer", "extra", "command"),
    [
        ("pip", "console", "pip install 'pytest>=8'"),
        ("uv", "tiering", "uv pip install --compile-bytecode 'pytest>=8' 'not-installed<2'"),
        ("pip", "all", "pip install 'pytest>=8' 'not-installed<2'"),
    ],
)
def test_an_installation_from_a_checkout_gets_only_the_packages_of_the_extra(install, installer, extra, command):
    install(installer, origin={"url": "file:///code", "dir_info": {}})
    assert install_command(extra) == command
