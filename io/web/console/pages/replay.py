"""The form that sends dead letters back to their source, or any messages to another topic.

Invariant: it sends only the messages that its preview showed as sendable, to the target that the preview showed, and
with no consequence that the preview did not show.
"""

from collections import Counter

from starlette.responses import RedirectResponse, Response

from odradek.io.base.runtime import time
from odradek.io.client import Client, Topic
from odradek.io.client.errors import ClientError
from odradek.io.client.unpack import weight
from odradek.io.tools.replay.dead_letters import Letter, Replay
from odradek.io.web.console.contents import Lens
from odradek.io.web.console.decoding import PageDecoder, topic_decoders
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.pages.messages import LIMIT_MAX, POSITION, sendings_of
from odradek.io.web.console.pages.topics import confirmed_topic
from odradek.io.web.console.rendering import url
from odradek.io.web.console.replayed import Sending
from odradek.io.web.console.search import PAGE_BYTES_MAX
from odradek.io.web.console.visit import INT64_MAX, Visit
from odradek.io.web.console.wording import plural, sentence

READ_TARGETS_S = 15.0
"""The time for which a page looks for newer values in compacted targets. The command has no such limit."""


def replay(visit: Visit) -> Response:
    topic = confirmed_topic(visit)
    chosen = "_".join(visit.request.query_params.getlist("messages"))
    if visit.posted:
        target = visit.text("to").strip()
        overwrite = visit.text("overwrite_selected")  # The query has `overwrite` as it was previewed.
        if visit.text("preview") or (target, overwrite) != (visit.text("previewed_to"), visit.text("overwrite")):
            return RedirectResponse(
                url("replay", topic=topic.name, messages=chosen, to=target, overwrite=overwrite), 303
            )
        return _send(visit, topic)
    with visit.client() as client:
        letters = _letters(_job(visit, client, topic), chosen)
    decoders = topic_decoders(visit.options, topic.name)
    lens = Lens(visit.options.masks, decode=PageDecoder(visit.backend.decoder, topic.name, decoders).decode)
    return visit.render(
        "replay",
        topic=topic,
        rows=((letter, lens.message(letter.partition, letter.record)) for letter in letters),
        sendable=[_position(letter) for letter in letters if not letter.obstacle],
        conflicting=[_position(letter) for letter in letters if letter.conflict],
        held_back=sum(bool(letter.conflict and letter.obstacle) for letter in letters),
        consequences=Counter(letter.conflict.consequence for letter in letters if letter.conflict),
        sendings=sendings_of(visit, topic, [(letter.partition, letter.offset) for letter in letters]),
    )


def _send(visit: Visit, topic: Topic) -> Response:
    previewed_conflicts = visit.text("previewed_conflicts").split("_")
    with visit.client() as client:
        job = _job(visit, client, topic)
        letters = _letters(job, visit.text("previewed"))
        for letter in letters:
            change = letter.obstacle
            if letter.conflict is not None and _position(letter) not in previewed_conflicts:
                change = letter.conflict.finding
            if change:
                where = f"message {letter.partition} / {letter.offset}"
                raise Rejected(f"Nothing was sent: preview again. Something has changed for {where}: {change}.", 409)
        outcome = f"Sent {plural(len(letters), 'message')}"
        failure = ""
        try:
            job.send(letters)
        except ClientError as error:
            if not job.sent and not error.uncertain:
                raise
            outcome = f"Confirmed only {job.sent} of {plural(len(letters), 'message')}"
            failure = f" {sentence(error)}"
        else:
            for letter in letters:
                sending = Sending(int(time() * 1000), letter.target)
                visit.backend.replayed.add(topic, (letter.partition, letter.offset), sending)
    targets = ", ".join(dict.fromkeys(letter.target for letter in letters))
    overwritten = sum(letter.conflict is not None for letter in letters)
    remark = f" {overwritten} of them overwrote keys of a compacted topic." if overwritten and not failure else ""
    return visit.done(f"{outcome} from {topic.name} to {targets}.{remark}{failure}", url("messages", topic=topic.name))


def _job(visit: Visit, client: Client, topic: Topic) -> Replay:
    return Replay(
        client,
        topic.name,
        visit.text("to").strip() or None,
        conventions=visit.options.letter_headers,
        overwrite=visit.choice("overwrite", ("no", "yes")) == "yes",
        read_s=READ_TARGETS_S,
    )


def _position(letter: Letter) -> str:
    return f"{letter.partition}.{letter.offset}"


def _letters(job: Replay, text: str) -> list[Letter]:
    """Read the letters at the positions in `text`, in the order of their partitions."""
    matches = [POSITION.fullmatch(part) for part in text.split("_") if part]
    positions = sorted({(int(match[1]), min(int(match[2]), INT64_MAX)) for match in matches if match})
    if not all(matches) or not 0 < len(positions) <= LIMIT_MAX:
        raise Rejected(f"Select from 1 to {LIMIT_MAX} messages in the list of the topic.")
    letters = []
    budget_bytes = PAGE_BYTES_MAX
    for letter in job.at_positions(positions):
        letters.append(letter)
        budget_bytes -= weight(letter.record)
        if budget_bytes < 0:
            raise Rejected("These messages are too large for one page: select fewer, or use `odradek topic replay`.")
    return letters
