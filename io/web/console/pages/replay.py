"""The form that sends dead letters back to their source, or any messages to another topic.

Invariant: it sends only the messages that its preview showed as sendable, and to the target that the preview showed.
"""

from starlette.responses import RedirectResponse, Response

from odradek.io.client.errors import ClientError
from odradek.io.client.unpack import weight
from odradek.io.tools.dead_letters import Letter, Replay
from odradek.io.tools.values.decoders import Decoders
from odradek.io.web.console.contents import Lens
from odradek.io.web.console.decoding import page_decoder
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.pages.messages import LIMIT_MAX, POSITION
from odradek.io.web.console.pages.topics import topic_of
from odradek.io.web.console.rendering import url
from odradek.io.web.console.search import PAGE_BYTES_MAX
from odradek.io.web.console.visit import INT64_MAX, Visit
from odradek.io.web.console.wording import plural, sentence


def replay(visit: Visit) -> Response:
    topic = topic_of(visit)
    target = visit.text("to").strip() or None
    chosen = "_".join(visit.request.query_params.getlist("messages"))
    if visit.posted and (visit.text("preview") or visit.text("previewed_to") != (target or "")):
        return RedirectResponse(url("replay", topic=topic.name, messages=chosen, to=target), 303)
    if visit.posted:
        return _send(visit, topic.name, target)
    with visit.client() as client:
        letters = _letters(Replay(client, topic.name, target), chosen)
    lens = Lens(visit.options.masks, decode=page_decoder(visit.backend.decoder, topic.name, Decoders()))
    rows = ((letter, lens.message(letter.partition, letter.record)) for letter in letters)
    sendable = [f"{letter.partition}.{letter.offset}" for letter in letters if not letter.obstacle]
    return visit.render("replay", topic=topic, rows=rows, sendable=sendable)


def _send(visit: Visit, topic: str, target: str | None) -> Response:
    with visit.client() as client:
        job = Replay(client, topic, target)
        letters = _letters(job, visit.text("previewed"))
        if any(letter.obstacle for letter in letters):
            raise Rejected("Nothing was sent: a message or its target is gone since the preview. Preview again.", 409)
        outcome = f"Sent {plural(len(letters), 'message')}"
        failure = ""
        try:
            job.send(letters)
        except ClientError as error:
            if not job.sent and not error.uncertain:
                raise
            outcome = f"Confirmed only {job.sent} of {plural(len(letters), 'message')}"
            failure = f" {sentence(error)}"
    targets = ", ".join(dict.fromkeys(letter.target for letter in letters))
    return visit.done(f"{outcome} from {topic} to {targets}.{failure}", url("messages", topic=topic))


def _letters(job: Replay, text: str) -> list[Letter]:
    """Read the letters at the positions in `text`, in the order of their partitions."""
    matches = [POSITION.fullmatch(part) for part in text.split("_") if part]
    positions = sorted({(int(match[1]), min(int(match[2]), INT64_MAX)) for match in matches if match})
    if not all(matches) or not 0 < len(positions) <= LIMIT_MAX:
        raise Rejected(f"Select from 1 to {LIMIT_MAX} messages in the list of the topic.")
    letters = []
    budget_bytes = PAGE_BYTES_MAX
    for position in positions:
        letters.append(job.at(*position))
        budget_bytes -= weight(letters[-1].record)
        if budget_bytes < 0:
            raise Rejected("These messages are too large for one page: select fewer, or use `odradek topic replay`.")
    return letters
