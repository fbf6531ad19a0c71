"""The required actions of each release, from the changelog. The changelog itself is not installed with the manual."""

import posixpath
import re
from collections.abc import Iterator

from tests.docs.markdown import ROOT


def parts() -> Iterator[str]:
    yield "# Required actions of an upgrade"
    yield (
        "Before [an upgrade](../operating/upgrades.md), take the actions that affect you. "
        "`odradek version -b HOST:PORT` shows the release that your nodes run."
    )
    for release in re.split(r"(?m)^## ", (ROOT / "CHANGELOG.md").read_text("utf-8"))[1:]:
        if actions := re.search(r"(?ms)^### Required actions\n(.*?)(?=^### |\Z)", release):
            yield f"## Release {release.split()[0]}"
            text = actions[1].strip().replace("#### ", "### ")
            yield re.sub(r"(?<=\]\()(?!\w+://)[^)]+", _link_from_the_reference, text)


def _link_from_the_reference(link: re.Match[str]) -> str:
    return posixpath.relpath(link[0], "docs/reference")
