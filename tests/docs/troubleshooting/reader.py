"""This module follows one entry of `docs/using/troubleshooting.md`, as a reader with that error would.

| block | what happens |
|---|---|
| `text` | each line quotes a part of a message of a client or of the node's log, and must appear there |
| `sh` | the remedy must succeed |
| `console`, in `diagnoses.md` | the command that confirms the cause must print these lines (`../output.py`) |

Quotations are compared like output: without the values that vary, and with all runs of white space equal.

Invariant: a test passes only if it has used every block of its entry.
"""

import re
import shlex
from functools import partial
from pathlib import Path

from tests.docs import output
from tests.docs.markdown import ROOT, blocks
from tests.support.waiting import wait_until

PAGE = "docs/using/troubleshooting.md"
BLOCKS = blocks((ROOT / PAGE).read_text("utf-8"))
DIAGNOSES = blocks(Path(__file__).with_name("diagnoses.md").read_text("utf-8"))
NODE = "node's log"
SOURCES = ("Java", "librdkafka", NODE)
VARYING = (
    r"(?<=:)\d{4}\b",  # The page shows the usual ports, and the tests use free ones.
    r"client_id=\S+",
    r"\d+ bytes|\(_ssl\.c:\d+\)|generation: \d+",
)
"""What differs between the runs of any entry, beside `output.VARYING`."""


def has(text, quotation):
    """Whether a quotation occurs in the text."""
    return output.masked(quotation, VARYING) in output.masked(text, VARYING)


def _prints(shown, varying, outcome):
    return output.matches(shown, outcome.out + outcome.err, (*varying, *VARYING))


def quotations(text):
    """The source and the words of each quotation in a `text` block. An indented line continues the one above it."""
    found = [tuple(line.split(": ", 1)) for line in re.sub(r"\n +", " ", text).splitlines()]
    assert {source for source, _ in found} <= set(SOURCES), text
    return found


class Reader:
    """The reader of one entry. `client` is the library of the reader's application, and `odradek` runs a command."""

    def __init__(self, heading, client, odradek, monkeypatch):
        self.client = client
        self.odradek = odradek
        self.blocks_left = [block for block in (*BLOCKS, *DIAGNOSES) if block.heading == heading]
        self._monkeypatch = monkeypatch
        self._log_starts = {}
        """For each node in use, the length of its log before this entry."""

    def uses(self, *nodes):
        """Direct the commands to these nodes, and return the settings with which a client finds them."""
        self._log_starts = {node: len(node.log()) if node.pid else 0 for node in nodes}
        address = ",".join(node.bootstrap_servers for node in nodes)
        self._monkeypatch.setenv("ODRADEK_BROKERS", address)
        return {"bootstrap.servers": address}

    def sees(self, attempt):
        """Repeat an attempt until the client and the nodes have logged what the next `text` block quotes."""
        quoted = quotations(self._next("text"))
        assert self.client.name in dict(quoted), f"the entry does not quote {self.client.name}"
        wanted = [(source, words) for source, words in quoted if source in (self.client.name, NODE)]

        def printed(source):
            if source != NODE:
                return self.client.printed
            return "".join(node.log()[start:] for node, start in self._log_starts.items())

        def is_printed(source, words):
            texts = printed(source).splitlines() if source == NODE else [printed(source)]
            return any(has(text, words) for text in texts)

        def missing():
            return [(source, words) for source, words in wanted if not is_printed(source, words)]

        def has_appeared():
            attempt()
            return not missing()

        def complaint():
            return "\n".join(f"{source} lacks {words!r}:\n{printed(source)[-3000:]}" for source, words in missing())

        self.client.printed = ""
        wait_until(has_appeared, "the quoted errors", details=complaint)

    def confirms(self, settings=None, varying=()):
        """Run the commands of the next `console` block. `client.properties` has the application's settings, and
        `varying` the patterns of further values that differ between two runs."""
        lines = [f"{name}={value}\n" for name, value in (settings or {}).items()]
        Path("client.properties").write_text("".join(lines))
        for command, shown in output.transcript(self._next("console")):
            self._repeat(command, partial(_prints, shown, varying))

    def applies(self):
        """Run the commands of the next `sh` block."""
        for command in self._next("sh").splitlines():
            self._repeat(command, lambda outcome: outcome.code == 0)

    def succeeds(self, attempt):
        """Repeat an attempt of the client until it succeeds."""
        wait_until(attempt, "the client to succeed", details=lambda: self.client.printed[-3000:])

    def _repeat(self, command, is_expected):
        program, *arguments = shlex.split(command, comments=True)
        assert program == "odradek", command
        wait_until(lambda: self.odradek(*arguments), f"the output of `{command}`", accept=is_expected)

    def _next(self, language):
        found = [block for block in self.blocks_left if block.language == language]
        assert found, f"the entry has no further `{language}` block"
        self.blocks_left.remove(found[0])
        return found[0].text
