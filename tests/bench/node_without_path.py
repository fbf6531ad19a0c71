"""This script runs a node in which one fast path is switched off: `python node_without_path.py PATH serve …`.

With an empty PATH the node has all its paths. It runs interpreted, because compiled functions cannot be replaced.
"""

import sys
from unittest.mock import patch

from odradek.core.requests.fetch import handler, sessionless
from odradek.core.requests.produce import fast
from odradek.core.requests.produce.fast import ExpectedProduce
from odradek.core.wire.produce_form import ProduceForm
from odradek.io.main import main

needs_tail_fetch = handler.needs_tail_fetch
take = fast.take

REPLACEMENTS = {
    "ExpectedProduce": (ExpectedProduce, "serve", lambda *_: False),
    "take": (fast, "take", lambda broker, offered, now, out: take(broker, {}, now, out)),
    "MultiPartitionProduce": (ProduceForm, "_read_several", lambda *_: None),
    "ConsumerTailFetch": (
        handler,
        "needs_tail_fetch",
        lambda call, session: bool(session.owner) and needs_tail_fetch(call, session),
    ),
    "FollowerTailFetch": (
        handler,
        "needs_tail_fetch",
        lambda call, session: not session.owner and needs_tail_fetch(call, session),
    ),
    "SessionlessFetch": (sessionless.SessionlessFetch, "_respond_or_wait", lambda *_: False),
    "ChangedFetchCall": (sessionless, "prepare", lambda *_: None),
}
"""For each path: an object, the name of its function that leads to the path, and a function that does not."""

if __name__ == "__main__":
    if path := sys.argv[1]:
        patch.object(*REPLACEMENTS[path]).start()
    sys.exit(main(sys.argv[2:]))  # With explicit arguments, `main` loads no compiled request path.
