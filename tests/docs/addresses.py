"""The addresses of the manual that the commands, the alerts, the dashboard and the chart print."""

import re

from odradek.io.tools.health.findings import KINDS
from tests.docs.markdown import ROOT

ADDRESS = r"docs/[\w/-]+\.md(?:#[\w-]+)?"


def printed_addresses() -> list[str]:
    addresses = {f"docs/operating/{kind.page}" for kind in KINDS}
    for path in (ROOT / "io/deploy").rglob("*"):
        if path.suffix in (".yml", ".yaml", ".json", ".txt"):
            addresses.update(re.findall(ADDRESS, path.read_text("utf-8")))
    for folder in ("core", "io", "sim"):
        for path in (ROOT / folder).rglob("*.py"):
            addresses.update(re.findall(rf'({ADDRESS})"', path.read_text("utf-8")))
    return sorted(addresses)
