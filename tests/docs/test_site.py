"""The manual's site builds strictly, has the text of the repository's pages, and works in Chromium on its own."""

import html
import re
from collections import Counter
from functools import partial
from http.server import SimpleHTTPRequestHandler

import pytest
from playwright.sync_api import expect

from odradek.io.tools.manual import titles
from tests.docs.addresses import printed_addresses
from tests.docs.markdown import PARSER, ROOT, all_pages, blocks, without_front_matter
from tests.docs.site.building import build
from tests.docs.site.navigation import navigation
from tests.docs.site.pages import BuildFailed, page_url
from tests.support.chromium import chromium
from tests.support.loopback_server import LoopbackServer, QuietHandler

WAIT_S = 60

SMALL_PAGE = """# Manual
## A heading
Steps:
1. A [file](../.ci/run), and a [link](#a-heading).
   - nested
     text

   ```sh file=run.sh
   a | b
   ```
2. A \\<b\\>.

| a |
|---|
| `x\\|y` and x\\|y |

```mermaid
flowchart LR
  producer --> broker
```
"""

OPEN_SHADOWS = """
const attach = Element.prototype.attachShadow;
Element.prototype.attachShadow = function (options) { return attach.call(this, { ...options, mode: "open" }); };
"""
"""The theme puts diagrams into closed shadow trees, in which a test could not see them."""


class FileHandler(QuietHandler, SimpleHTTPRequestHandler):
    """It serves the files of a folder."""


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    """The folder that the web server serves.  Each site lies below it, as that of a project on GitHub Pages does."""
    return tmp_path_factory.mktemp("served")


@pytest.fixture(scope="module")
def site(served):
    build(served / "manual")
    return served / "manual"


@pytest.fixture(scope="module")
def server_url(served):
    with LoopbackServer(partial(FileHandler, directory=served)) as server:
        yield f"{server.url}/"


@pytest.fixture(scope="module")
def browser():
    with chromium(WAIT_S) as launched:
        yield launched


@pytest.fixture
def page(browser, server_url):
    """A tab in which no script may fail, no file may be missing, and no request may leave the server."""
    with browser.new_context(base_url=f"{server_url}manual/", reduced_motion="reduce") as context:
        requested = []
        missing = []
        context.on("request", lambda request: requested.append(request.url))
        context.on("response", lambda response: response.status >= 400 and missing.append(response.url))
        context.set_default_timeout(WAIT_S * 1000)
        context.add_init_script(OPEN_SHADOWS)
        tab = context.new_page()
        yield tab
        assert requested
        assert [url for url in requested if not url.startswith(server_url)] == []
        assert (missing, tab.page_errors()) == ([], [])


def small_repository(folder, manual):
    for path, text in (("README.md", "# Home\n\n[Manual](docs)"), ("docs/README.md", manual), (".ci/run", "true")):
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_text(text)
    return folder


def structure(markup):
    """The words of some HTML, and among them the tags of headings, lists, cells, code and emphasis."""
    markup = re.sub(r'(?s)<a class="headerlink".*?</a>|<span class="filename">.*?</span>|<!--.*?-->', "", markup)
    markup = re.sub(r"<(/?(?:h\d|ul|ol|li|td|th|pre|code|em|strong))\b[^>]*>", r" {\1} ", markup)
    return html.unescape(re.sub(r"<[^>]+>", "", markup)).split()


def article(site, path):
    return re.search(r"(?s)<article[^>]*>(.*)</article>", (site / page_url(path) / "index.html").read_text("utf-8"))[1]


def test_each_page_has_the_text_and_the_code_that_the_repository_shows(site):
    paths = [page.relative_to(ROOT).as_posix() for page in all_pages()]
    published = [path for path in paths if (site / page_url(path.lstrip(".")) / "index.html").exists()]

    assert {*titles(), "README.md", "core/trash/README.md", ".github/CONTRIBUTING.md"} <= set(published)
    for path in published:
        expected = structure(PARSER.render(without_front_matter((ROOT / path).read_text("utf-8"))))
        assert structure(article(site, path.lstrip("."))) == expected, f"{path}: see tests/docs/site/pages.py"


def test_the_navigation_has_every_page_once():
    listed = re.findall(r"'(docs/\S+\.md)'", str(navigation((ROOT / "docs/README.md").read_text("utf-8"))))

    assert sorted(listed) == sorted(titles())


def test_each_printed_address_has_a_redirect_to_its_text(site):
    for address in printed_addresses():
        path, _, anchor = address.partition("#")
        target = re.search(r'location\.replace\("(.*?)"', (site / path / "index.html").read_text("utf-8"))[1]
        assert (site / path / target).resolve() == (site / page_url(path)).resolve()
        assert f'id="{anchor}' in article(site, path)


@pytest.mark.parametrize(
    ("address", "heading"),
    [
        ("docs/operating/resource-limits.md", "Resource limits"),
        ("docs/operating/health.md#a-transaction-hangs", "A transaction hangs"),
    ],
)
def test_a_browser_follows_an_address_to_its_heading(site, page, address, heading):
    page.goto(address, wait_until="commit")

    expect(page.get_by_role("heading", name=heading).first).to_be_in_viewport()


@pytest.mark.parametrize(
    ("query", "target"),
    [
        ("RecordTooLargeException", "troubleshooting/.*#recordtoolargeexception"),
        ("PKIX path building failed", "troubleshooting/.*#pkix-path-building-failed"),
        ("disaster recovery", "backup/.*#disaster-recovery"),
        ("encryption at rest", "tls/.*#encryption-at-rest"),
        ("Topic acme-zebras not present in metadata after 60000 ms.", "troubleshooting/.*#topic-not-present"),
        ("Attempt to join group zebras failed: [Error 26] InvalidSessionTimeoutError", "#invalid_session_timeout"),
        ("InconsistentGroupProtocol", "#inconsistent_?group_?protocol"),  # No page spells it like this.
        ("how do I purge my topics", "#purge-a-topic"),
        ("How do I nack a message?", "#retry-a-failed-message"),
        ("reproduce a failing seed", "failing-seed/"),
        ("stop the broker", "single-node/"),
        ("back up my data", "/backup/"),
        ("uninstall", "#uninstall"),
        ("how much memory does it need", "sizing/"),
        ("decomission a broker", "add-remove-nodes/"),  # It has a typing mistake.
        ("authoriza", "acls/|#not-authorized|authorization"),  # The reader is still typing.
    ],
)
def test_the_first_result_of_a_search_is_the_answer(site, page, query, target):
    page.goto("./")
    page.get_by_role("button", name="Search").first.click()
    page.get_by_role("combobox").fill(query)
    first = page.locator("ol a[href*='?h=']").first

    expect(first).to_have_attribute("href", re.compile(target))


def test_a_question_finds_several_sections_and_marks_their_words(site, page):
    page.goto("./")
    page.get_by_role("button", name="Search").first.click()
    page.get_by_role("combobox").fill("why do my zebras have tombstones")

    expect(page.get_by_role("option").nth(3)).to_be_visible()
    expect(page.get_by_role("option").first.locator("mark").first).to_have_text(re.compile("^[Tt]ombstones?$"))

    page.get_by_role("combobox").fill("<zebras> of the")
    expect(page.get_by_text("No results")).to_be_visible()


def test_each_diagram_is_drawn(site, page):
    texts = {path: (ROOT / path).read_text("utf-8") for path in ("README.md", *titles())}
    diagrams = Counter(path for path, text in texts.items() for block in blocks(text) if block.language == "mermaid")

    assert diagrams
    for path, count in diagrams.items():
        page.goto(f"./{page_url(path)}")
        expect(page.locator("article div.mermaid svg[aria-roledescription]"), path).to_have_count(count)


@pytest.mark.parametrize("path", ["README.md", "docs/operating/health.md"])
def test_a_page_fits_a_phone_and_a_desktop(site, page, path):
    for scheme, width in (("light", 1400), ("dark", 380)):
        page.emulate_media(color_scheme=scheme)
        page.set_viewport_size({"width": width, "height": 900})
        page.goto(f"./{page_url(path)}")
        expect(page.locator("article h1")).to_be_visible()
        assert page.evaluate("document.documentElement.scrollWidth") <= width


def test_githubs_markdown_a_linked_file_and_a_diagram_work_on_a_small_site(served, tmp_path, page):
    build(served / "small", root=small_repository(tmp_path, SMALL_PAGE))
    assert structure(article(served / "small", "docs/README.md")) == structure(PARSER.render(SMALL_PAGE))

    page.goto("../small/docs/")
    expect(page.locator("div.mermaid svg")).to_contain_text("broker")
    expect(page.locator(".filename")).to_have_text("run.sh")
    page.get_by_role("link", name="file", exact=True).click()
    expect(page.locator("article pre")).to_have_text("true")


@pytest.mark.parametrize("link", ["absent.md", "../io/absent.py", "#absent", "../README.md#absent"])
def test_a_broken_link_fails_the_build(tmp_path, link):
    with pytest.raises(BuildFailed, match="absent"):
        build(tmp_path / "site", root=small_repository(tmp_path / "repository", f"{SMALL_PAGE}\n[Broken]({link})\n"))

    assert not (tmp_path / "site").exists()


def test_a_build_replaces_an_earlier_site_and_no_other_folder(tmp_path):
    root = small_repository(tmp_path / "repository", SMALL_PAGE)
    with pytest.raises(BuildFailed, match="has other content"):
        build(root, root=root)
    build(tmp_path / "site", root=root)
    (tmp_path / "site/outdated.html").touch()

    build(tmp_path / "site", root=root)

    assert (tmp_path / "site/index.html").exists()
    assert not (tmp_path / "site/outdated.html").exists()


def test_the_punctuation_of_a_query_is_not_searched_as_words(served, tmp_path, page):
    root = small_repository(tmp_path, "# Operators\n\nThey are called lt, gt and amp.\n")
    build(served / "operators", root=root)
    page.goto("../operators/docs/")
    page.get_by_role("button", name="Search").first.click()

    page.get_by_role("combobox").fill("<called>")
    expect(page.get_by_role("option")).to_have_count(1)
    page.get_by_role("combobox").fill("<zebras> &")
    expect(page.get_by_text("No results")).to_be_visible()
