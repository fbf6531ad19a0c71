"""This module turns the files of the repository into the Markdown pages for Zensical, the generator of the site.

It follows the links from the README. A linked source file becomes a page that shows it, so every link works without the
address of a repository.
"""

import os
import posixpath
import re
from pathlib import Path, PurePosixPath
from urllib.parse import unquote

from pygments.lexers import find_lexer_class_for_filename

from tests.docs.markdown import PARSER, without_front_matter

PICTURES = (".png", ".svg")
SEARCHED = ("README.md", "docs/")
"""The search covers only the manual.  The READMEs of the source would often outrank the guide that links to them."""
NOT_SEARCHED = "---\nsearch: {exclude: true}\n---\n\n"

BLOCKS_AFTER_A_BLANK_LINE = ("bullet_list_open", "ordered_list_open", "table_open")

CODE_OR_LINK = re.compile(r"(?s)```.*?```|``.*?``|`[^`]*`|\]\((?!\w+:)(?P<name>[^)\s#]+)(?P<anchor>#[^)\s]*)?\)")


class BuildFailed(Exception):
    """The message says why no site could be built."""


def collected(root: Path) -> dict[str, bytes]:
    """Return the content of each page and picture, by its path among the site's sources."""
    found: dict[str, bytes] = {}
    waiting = ["README.md"]
    while waiting:
        path = waiting.pop()
        name = _source_name(path)
        if name in found:
            continue
        if path.endswith(PICTURES):
            found[name] = (root / path).read_bytes()
        elif path.endswith(".md"):
            text, targets = _with_site_links(root, path)
            waiting += targets
            found[name] = (("" if path.startswith(SEARCHED) else NOT_SEARCHED) + _in_python_markdown(text)).encode()
        else:
            found[name] = (NOT_SEARCHED + _page_of_file(root, path)).encode()
    return found


def page_url(path: str) -> str:
    """Return the URL of a Markdown file, relative to the site."""
    return path.removesuffix("README.md") if posixpath.basename(path) == "README.md" else f"{path.removesuffix('.md')}/"


def _source_name(path: str) -> str:
    """Return where a file of the repository lies among the site's sources.  Zensical would ignore `.github`."""
    visible = "/".join(part.lstrip(".") for part in PurePosixPath(path).parts)
    return visible if path.endswith((".md", *PICTURES)) else f"{visible}.md"


def _with_site_links(root: Path, path: str) -> tuple[str, list[str]]:
    """Return a page with links that lead to the site's sources, and the paths in the repository that it links to."""
    targets = []

    def rewritten(match: re.Match[str]) -> str:
        if not match["name"]:
            return match[0]
        target = posixpath.normpath(posixpath.join(posixpath.dirname(path), unquote(match["name"])))
        if target.startswith(("..", "/")) or not (root / target).exists():
            raise BuildFailed(f"{path} links to {match['name']}, which is not in the repository")
        if (root / target / "README.md").exists():
            target = posixpath.normpath(f"{target}/README.md")
        targets.append(target)
        link = posixpath.relpath(_source_name(target), posixpath.dirname(_source_name(path)) or ".")
        return f"]({link}{match['anchor'] or ''})"

    return CODE_OR_LINK.sub(rewritten, without_front_matter((root / path).read_text("utf-8"))), targets


def _in_python_markdown(text: str) -> str:
    """Translate from GitHub's Markdown into that of Python-Markdown, which Zensical reads."""
    original = text.split("\n")
    lines = list(original)
    for token in PARSER.parse(text):
        if token.map is None:
            continue
        first, end = token.map
        if token.type == "fence":  # The name of a file appears above its code.
            lines[first] = re.sub(r" file=(.+)", r' title="\1"', lines[first])
        elif token.type == "tr_open":  # The site would show the backslash of `\|` in a table's code.
            lines[first] = re.sub(r"`[^`]*`", lambda code: code[0].replace("\\|", "|"), lines[first])
        elif token.type == "list_item_open":  # The rest of an item is indented by four, not by the width of its marker.
            marker = re.match(r" *(\S+ ?)", original[first])[1]
            lines[first + 1 : end] = [line and " " * (4 - len(marker)) + line for line in lines[first + 1 : end]]
            if any(line.strip() in ("", "```") for line in original[first:end]):  # It needs a blank line after it.
                lines[end - 1] += "\n"
        elif token.type in BLOCKS_AFTER_A_BLANK_LINE and token.level == 0:
            lines[first] = f"\n{lines[first]}"
    return "\n".join(lines)


def _page_of_file(root: Path, path: str) -> str:
    """Return a page that shows a source file, or the names in a folder."""
    file = root / path
    text = "\n".join(sorted(os.listdir(file))) if file.is_dir() else file.read_text("utf-8").rstrip()
    lexer = find_lexer_class_for_filename(file.name)
    fence = "`" * max([3, *(len(run) + 1 for run in re.findall("`+", text))])
    return f"# `{path}`\n\n{fence}{lexer.aliases[0] if lexer else 'text'}\n{text}\n{fence}\n"
