"""Each address of the manual that a release prints leads to its text, in the repository and through `odradek manual`.

`test_site.py` checks them on the site.
"""

import re
from functools import cache

import pytest

from odradek.io.tools.health.findings import KINDS
from odradek.io.tools.manual import MOVED, headings, read
from odradek.io.tools.removed_sections import REMOVED_SECTIONS
from tests.docs.addresses import PRINTED, signposts
from tests.docs.markdown import ROOT, all_pages, anchors, links

ADDRESS = r"docs/[\w/-]+\.md(?:#[\w-]+)?"


@pytest.mark.parametrize("address", PRINTED)
def test_a_printed_address_leads_to_its_text(address, odradek):
    path, _, anchor = address.partition("#")
    present = (ROOT / MOVED.get(path, path)).read_text("utf-8")

    assert (ROOT / path).exists(), "add the new name of the page to MOVED in io/tools/manual.py"
    assert not anchor or anchor in anchors(present), "keep this heading: releases print its address"
    printed = odradek.ok("manual", address).out
    assert printed in present
    assert headings(printed)[0].anchor == (anchor or headings(present)[0].anchor)


@cache
def anchors_of(path):
    return anchors((ROOT / path).read_text("utf-8"))


def test_each_page_and_link_that_the_manual_of_a_release_prints_leads_to_a_page():
    addresses = {address for file in ROOT.glob("tests/released/manual-*.txt") for address in file.read_text().split()}
    dead = []
    for address in sorted(addresses):
        path, _, anchor = address.partition("#")
        present = MOVED.get(path, path)
        assert (ROOT / path).exists(), f"add {path} to MOVED in io/tools/manual.py, and to tests/released/addresses.txt"
        if anchor not in ("", *anchors_of(present), *REMOVED_SECTIONS.get(present, ())):
            dead.append(address)

    assert len(addresses) > 500
    assert dead == [], "keep these headings, or add them to io/tools/removed_sections.py"


def test_a_removed_section_leads_to_its_whole_page_and_hides_no_heading():
    clients = (ROOT / "docs/using/clients.md").read_text("utf-8")

    assert read("docs/using/client-connections.md#logs-and-metrics-of-a-client") == clients
    for path, removed in REMOVED_SECTIONS.items():
        assert anchors_of(path) & set(removed) == set(), path


def test_the_list_has_the_addresses_that_this_version_prints():
    deployed = [path for path in (ROOT / "io/deploy").rglob("*") if path.suffix in (".yml", ".yaml", ".json", ".txt")]
    today = {address for path in deployed for address in re.findall(ADDRESS, path.read_text("utf-8"))}
    today |= {f"docs/operating/{kind.page}" for kind in KINDS}
    sources = {path for folder in ("core", "io", "sim") for path in (ROOT / folder).rglob("*.py")}
    for path in sources - {ROOT / "io/tools/manual.py", ROOT / "io/tools/removed_sections.py"}:
        today.update(re.findall(rf'({ADDRESS})"', path.read_text("utf-8")))

    assert len(today) > 30
    assert today - set(PRINTED) == set(), "add them to tests/released/addresses.txt"
    assert {address.partition("#")[0] for address in today} & MOVED.keys() == set(), "print the present address"


def test_only_signposts_stay_at_earlier_paths_and_no_link_needs_them():
    left = {earlier: (ROOT / earlier).read_text("utf-8") for earlier in MOVED if (ROOT / earlier).exists()}
    linked = {(page.parent / link).resolve() for page in all_pages() for link in _linked_files(page)}

    assert "docs/operating/totals.md" in left
    assert left == signposts(), "run `python -m tests.docs`"
    assert [earlier for earlier in left if ROOT / earlier in linked] == []
    assert [present for present in MOVED.values() if present in MOVED or not (ROOT / present).exists()] == []


def _linked_files(page):
    return [link.partition("#")[0] for link in links(page.read_text("utf-8"))]


def test_the_command_finds_the_same_headings_as_a_whole_parser():
    for page in all_pages():
        text = page.read_text("utf-8")

        assert {heading.anchor for heading in headings(text)} == anchors(text), page
