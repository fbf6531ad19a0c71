"""This module runs Zensical on the collected pages in a temporary folder, and adds the search and the redirects."""

import posixpath
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import yaml

from odradek.io.tools.manual import INDEX
from tests.docs.markdown import ROOT
from tests.docs.site.navigation import navigation
from tests.docs.site.pages import BuildFailed, collected, page_url
from tests.docs.site.search import add_link_texts, use_our_worker
from tests.support import npm

SETTINGS = ROOT / ".github/site"
LOGO = ROOT / "io/web/console/static/logo.svg"
BUILD_TIMEOUT_S = 500
MARKER = "assets/manual.css"
"""A folder with this file holds an earlier build, and may be replaced."""

FROM_NPM = {
    "mermaid/mermaid.tiny.js": "@mermaid-js/tiny/dist/mermaid.tiny.js",
    "mermaid/LICENSE": "@mermaid-js/tiny/LICENSE",
    "mermaid/THIRD_PARTY_NOTICES": "@mermaid-js/tiny/THIRD_PARTY_NOTICES",
    "search/minisearch.js": "minisearch/dist/es/index.js",
    "search/minisearch.LICENSE": "minisearch/LICENSE.txt",
    "search/stemmer.js": "stemmer/index.js",
    "search/stemmer.LICENSE": "stemmer/license",
}
"""These files below the site's `assets/` are copies of those files of npm packages."""

REDIRECT = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<title>Odradek</title>
<meta name="robots" content="noindex">
<script>location.replace("{target}" + location.hash)</script>
<a href="{target}">Continue to the page.</a>
</html>
"""


def build(folder: Path, url: str = "", root: Path = ROOT) -> None:
    """Build the site of the repository `root` into `folder`.  If that raises `BuildFailed`, the folder is unchanged."""
    if folder.exists() and not (folder / MARKER).exists() and (folder.is_file() or any(folder.iterdir())):
        raise BuildFailed(f"{folder} has other content than a site: name a new folder")
    pages = collected(root)
    with tempfile.TemporaryDirectory() as temporary:
        project = Path(temporary)
        for name, content in pages.items():
            _write(project / "pages" / name, content)
        _add_theme(project / "theme")
        added = {"nav": navigation(pages[INDEX].decode()), "site_url": url or None}
        _write(project / "zensical.yml", (SETTINGS / "zensical.yml").read_bytes() + yaml.safe_dump(added).encode())
        _run_zensical(project / "zensical.yml")
        use_our_worker(project / "site")
        add_link_texts(project / "site", pages)
        _add_redirects(project / "site", [name for name in pages if name.startswith("docs/") and name.endswith(".md")])
        shutil.rmtree(folder, ignore_errors=True)
        shutil.copytree(project / "site", folder, dirs_exist_ok=True)


def npm_packages() -> Path:
    """Return the folder with the packages that draw diagrams and rank search results.  The first call downloads it."""
    return npm.installed("site", SETTINGS)


def _add_theme(theme: Path) -> None:
    shutil.copytree(SETTINGS / "theme", theme)
    shutil.copy(LOGO, theme / "assets")
    packages = npm_packages()
    for name, source in FROM_NPM.items():
        _write(theme / "assets" / name, (packages / source).read_bytes())


def _run_zensical(settings: Path) -> None:
    command = [sys.executable, "-P", "-m", "zensical", "build", "--strict", "--config-file", settings]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=BUILD_TIMEOUT_S, check=False)
    if ran.returncode:
        without_colours = re.sub(r"\x1b\[[\d;]*m", "", ran.stdout + ran.stderr)
        raise BuildFailed(f"Zensical failed:\n{without_colours}")


def _add_redirects(site: Path, paths: list[str]) -> None:
    """Let the address of each page as alerts print it, with `.md`, lead to that page. A web server takes such an
    address for the name of a folder."""
    for path in paths:
        target = f"{posixpath.relpath(page_url(path), path)}/"
        _write(site / path / "index.html", REDIRECT.format(target=target).encode())


def _write(file: Path, content: bytes) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(content)
