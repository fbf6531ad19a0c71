"""The real tools build the program of the manual's page on embedding, with the commands of that page.

No version is pinned: a new release of a dependency may import a module in a way that such a tool does not see.
"""

import pytest

from tests.docs.markdown import ROOT, blocks

BLOCKS = [block.text for block in blocks((ROOT / "docs/using/embedding.md").read_text("utf-8"))]

pytestmark = pytest.mark.timeout(1200)


def block_with(beginning):
    (text,) = [text for text in BLOCKS if text.startswith(beginning)]
    return text


def test_pyinstaller_builds_a_program_that_runs_without_the_installation(shell, source, tmp_path):
    (tmp_path / "product/product.py").write_text(block_with("from odradek"))
    shell(f"pip install --quiet {source} pyinstaller")

    shell(block_with("pyinstaller "))
    (tmp_path / "venv").rename(tmp_path / "removed")

    assert shell("dist/product/product") == "orders\n"


def test_shiv_builds_a_zipapp_that_runs_with_a_python_without_odradek(shell, source, tmp_path):
    package = tmp_path / "package"
    package.mkdir()
    (package / "pyproject.toml").write_text('[project]\nname = "product"\nversion = "1"\n')
    (package / "product.py").write_text(block_with("from odradek").replace('if __name__ == "__main__":', "def main():"))
    shell("pip install --quiet shiv")

    shell(block_with("shiv ").replace("PATH/TO/odradek", str(source)).replace("PATH/TO/product", str(package)))

    assert shell(f"SHIV_ROOT={tmp_path}/unpacked python product.pyz") == "orders\n"
