"""This module reads the site's navigation from the manual's index, `docs/README.md`."""

import posixpath

from markdown_it.token import Token

from tests.docs.markdown import PARSER


def navigation(index: str) -> list[dict]:
    """Return Zensical's setting `nav`.

    Each section of the index becomes a tab. A page has the text of its first link as its name.
    """
    tabs: list[dict] = [{"Home": "README.md"}, {"Contents": "docs/README.md"}]
    listed = {"README.md", "docs/README.md"}
    section: list[dict] | None = None
    tokens = PARSER.parse(index)
    for at, token in enumerate(tokens):
        if token.type != "inline":
            continue
        if tokens[at - 1].tag == "h2":
            section = []
            tabs.append({token.content: section})
        elif section is not None:
            for label, path in _linked_pages(token):
                if path not in listed:
                    listed.add(path)
                    section.append({label: path})
    return tabs


def _linked_pages(token: Token) -> list[tuple[str, str]]:
    """Return the text and the path of each link to a page."""
    found = []
    words: list[str] = []
    target = ""
    for child in token.children:
        if child.type == "link_open":
            target = child.attrs["href"].partition("#")[0]
            words = []
        elif child.type != "link_close":
            words.append(" " if child.type == "softbreak" else child.content)
        elif target.endswith(".md") and "://" not in target:
            found.append((_label("".join(words)), posixpath.normpath(f"docs/{target}")))
    return found


def _label(text: str) -> str:
    return text[:1].upper() + text[1:]
