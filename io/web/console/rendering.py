"""The environment of the templates.

Invariant: every value is escaped, and every link is relative.  All pages are in one folder of the URL, with names in
the query, so they work under any path of a proxy and with any character in a name.
"""

from pathlib import Path
from urllib.parse import urlencode

from jinja2 import Environment, FileSystemLoader, StrictUndefined

from odradek.core.config.topic import is_odradek_only
from odradek.core.types import VERSION
from odradek.io.client import missing
from odradek.io.tools.lag.verdict import MEANING
from odradek.io.web.console import wording
from odradek.io.web.console.banner import headline
from odradek.io.web.console.contents import hex_dump
from odradek.io.web.console.jsontext import indented
from odradek.io.web.console.outcomes import OUTCOMES
from odradek.io.web.console.previews import gist, letter_source
from odradek.io.web.console.series import DAY_STEP_S, chart

HERE = Path(__file__).parent
WORDING = (
    *(wording.number, wording.plural, wording.size, wording.span, wording.moment, wording.meaning),
    *(wording.sentence, wording.visible, wording.with_commands, wording.highlighted),
)


def url(page: str, /, **query: object) -> str:
    """The link to a page.  Parameters that are None or empty are left out."""
    given = urlencode({name: value for name, value in query.items() if value not in (None, "")})
    return (page or "./") + (f"?{given}" if given else "")


TEMPLATES = Environment(
    loader=FileSystemLoader(HERE / "templates"),
    autoescape=True,
    undefined=StrictUndefined,
    trim_blocks=True,
    lstrip_blocks=True,
    auto_reload=False,
)
TEMPLATES.filters.update(
    {function.__name__: function for function in (*WORDING, headline, hex_dump, indented, gist, letter_source)}
)
TEMPLATES.globals.update(
    url=url,
    chart=chart,
    DAY_STEP_S=DAY_STEP_S,
    MEANING=MEANING,
    OUTCOMES=OUTCOMES,
    VERSION=VERSION,
    missing=missing,
    is_odradek_only=is_odradek_only,
)
