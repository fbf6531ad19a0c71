"""This module reads the lists `steps` and `before` of a system file, and gives each journey its own numbered steps.

steps:
  - {post: "http://shop:8080/carts", body: {item: "tea-{n}"}, keep: {cart: id}}
  - {post: "http://shop:8080/carts/{cart}/checkout"}
"""

import os
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final
from urllib.parse import quote_plus, urlsplit

from odradek.io.tools.apply.fields import Fields, quoted
from odradek.io.tools.formats.jsonlines import BadLine
from odradek.sim.testing.command.journeys.http_client import FORM, KEPT_NAME, pattern_of
from odradek.sim.testing.command.setup.compose import as_text, resolved_field, texts_of
from odradek.sim.testing.command.setup.samples import PLACEHOLDER, numbered
from odradek.sim.testing.command.setup.system import assignments
from odradek.sim.testing.judging.model import Headers, Step

METHODS: Final = ("get", "post", "put", "patch", "delete")
STEPS_MAX: Final = 100
WAIT_S_MAX: Final = 30
HEADER_NAME: Final = re.compile(rb"[\w!#$%&'*+.^`|~-]+")
HEADER_VALUE: Final = re.compile(rb"([^\s\0]([^\r\n\0\v\f]*[^\s\0])?)?")
"""What HTTP allows as the name and as the value of a header."""


def step_to(method: str, url: str, body: bytes, headers: Headers) -> Step:
    """Make a step whose URL may have placeholders. Raises ValueError."""
    template = url if "//" in url else f"http://{url}"
    parts = urlsplit(os.fsdecode(numbered(os.fsencode(template), 0)))
    if parts.scheme != "http" or not parts.hostname or parts.username or not re.fullmatch("[!-~]+", template):
        advice = "give a URL such as http://localhost:8080/orders, without TLS, a login or a blank"
        raise ValueError(f"--post cannot send to {url!r}: {advice}")
    if "{" in parts.netloc:
        raise ValueError(f"the host of {url!r} cannot be a kept value: give the name of a service")
    for name, value in headers:
        if not (HEADER_NAME.fullmatch(name) and HEADER_VALUE.fullmatch(value or b"")):
            raise ValueError(f"HTTP does not allow the header {name[:80]!r} with the value {(value or b'')[:80]!r}")
    return Step(f"{method} {parts.hostname}:{parts.port or 80}{urlsplit(template).path}", template, body, headers)


def numbered_step(step: Step, number: int) -> Step:
    """Replace the placeholders of a step, such as `{n}`. The names of kept values stay."""
    headers = tuple((name, value and numbered(value, number)) for name, value in step.headers)
    url = numbered(step.url.encode(), number).decode()
    return step._replace(url=url, body=numbered(step.body, number), headers=headers)


def texts_in(step: Step) -> list[bytes]:
    """Return the parts of a step in which placeholders and kept values may stand."""
    return [step.url.encode(), step.body, *(value or b"" for _, value in step.headers)]


def names_in(*texts: bytes | None) -> set[str]:
    """Return the names of the kept values that these texts use."""
    return {name.decode() for text in texts for name in KEPT_NAME.findall(numbered(text or b"", 0))}


def names_kept_by(steps: Iterable[Step]) -> set[str]:
    """Return the names under which these steps keep values."""
    return {name for step in steps for name in step.keep}


class StepReader:
    """A step reader reads all steps of one file. Its methods raise `BadLine`."""

    def __init__(self) -> None:
        self._routes: Counter[str] = Counter()
        """How many steps have each route. Events name a request by its route, so a repeated one gets a number."""

    def reserve(self, route: str) -> None:
        """Keep a route for an input that has no steps."""
        self._routes[route] += 1

    def steps(self, owner: Fields, field: str, earlier: Sequence[Step], headers: Sequence[str] = ()) -> list[Step]:
        """Read a list of steps, which follow the `earlier` ones. Each gets those of the `headers` whose values are
        known by then, so a header with a token begins after the login."""
        if field not in owner:
            return []
        entries = owner[field]
        if not isinstance(entries, list) or not all(isinstance(entry, Fields) for entry in entries):
            raise owner.error(field, f'"{field}" needs a list, in which each entry begins like "- post: URL"')
        if not 0 < len(entries) <= STEPS_MAX:
            raise owner.error(field, f'"{field}" takes 1 to {STEPS_MAX} requests, not {len(entries)}')
        steps: list[Step] = []
        for fields in entries:
            known = names_kept_by([*earlier, *steps])
            is_last = field == "steps" and len(steps) == len(entries) - 1  # There, an unknown name is a mistake.
            usable = [header for header in headers if is_last or names_in(os.fsencode(header)) <= known]
            step = _step(fields, usable)
            if unknown := names_in(*texts_in(step)) - known:
                advice = f'add "keep: {{{min(unknown)}: FIELD}}" to one. For plain text, put a blank after the brace'
                raise BadLine(f"no earlier step keeps {{{min(unknown)}}}: {advice}", fields.line)
            self._routes[step.route] += 1
            repetition = self._routes[step.route]
            steps.append(step._replace(route=step.route + f"#{repetition}" * (repetition > 1)))
        return steps


def steps_before(owner: Fields, earlier: Sequence[Step], headers: Sequence[str]) -> list[Step]:
    """Read the list `before`. Its steps get no header that belongs to one journey, such as an idempotency key."""
    constant = [header for header in headers if not PLACEHOLDER.search(os.fsencode(header))]
    return StepReader().steps(owner, "before", earlier, constant)


def _step(fields: Fields, shared_headers: list[str]) -> Step:
    fields.check_names("a step", *METHODS, "body", "form", "headers", "keep", "status", "wait")
    methods = [method for method in METHODS if method in fields]
    if len(methods) != 1 or not isinstance(fields[methods[0]], str):
        raise BadLine(f"a step needs exactly one of {', '.join(METHODS)}, with a URL", fields.line)
    (url,) = texts_of(fields, methods[0])
    settings = [*shared_headers, *(texts_of(fields, "headers") if "headers" in fields else ())]
    if "form" in fields:
        settings.append(f"content-type={FORM.decode()}")
    body = _body(fields)
    try:
        headers = tuple((os.fsencode(name), os.fsencode(value)) for name, value in assignments("headers", settings))
        step = step_to(methods[0].upper(), url, body, headers)
    except ValueError as error:
        raise BadLine(str(error), fields.line) from None
    statuses = texts_of(fields, "status") if "status" in fields else []
    if not all(re.fullmatch("[2-4][0-9][0-9]", status) for status in statuses):
        raise fields.error("status", '"status" is a number from 200 to 499, or a list of them')
    wait_s = fields.integer("wait", 0, WAIT_S_MAX) if "wait" in fields else 0
    return step._replace(keep=_keep(fields), statuses=tuple(map(int, statuses)), wait_s=wait_s)


def _body(fields: Fields) -> bytes:
    if "form" not in fields:
        return as_text(resolved_field(fields, "body")).encode(errors="replace") if "body" in fields else b""
    form = resolved_field(fields, "form")
    if "body" in fields or not isinstance(form, dict):
        raise fields.error("form", '"form" needs a mapping, and takes the place of "body"')
    pairs = [f"{_form_encoded(name)}={_form_encoded(as_text(value))}" for name, value in form.items()]
    return "&".join(pairs).encode()


def _form_encoded(text: str) -> str:
    """Escape a text for a form, except for its placeholders and the names of kept values."""
    pieces = re.split(r"(\{\w+(?:%\d+)?\})", text)
    return "".join(piece if index % 2 else quote_plus(piece, errors="replace") for index, piece in enumerate(pieces))


def _keep(fields: Fields) -> dict[str, str]:
    selectors = fields.mapping("keep") if "keep" in fields else Fields(fields.line)
    for name in selectors:
        in_braces = f"{{{name}}}".encode()
        if not KEPT_NAME.fullmatch(in_braces) or PLACEHOLDER.fullmatch(in_braces):
            advice = "use letters, digits and _, and none of n, uuid, time and time_ms"
            raise selectors.error(name, f"a kept value cannot be called {quoted(name)}: {advice}")
        try:
            pattern_of(selectors.text(name))
        except (re.error, OverflowError, RecursionError) as error:
            raise selectors.error(name, f'"{name}" has no valid regular expression: {error}') from None
    return {name: selectors.text(name) for name in selectors}
