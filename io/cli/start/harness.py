"""The command `odradek harness` runs the brokers of one test process, on behalf of a library in `io/libraries/`.

The library writes requests to standard input, and reads responses from standard output.

Invariant: the end of standard input ends this process with all its brokers, and removes their files. The pipe exists
before this process does, and passes through wrappers, so there is no moment at which the test process ends unnoticed.
The end of the process that started this one has the same effect.
"""

import os
import signal
import sys

from odradek.io.base.errors import Failed, Usage
from odradek.io.base.parent import end_with_parent
from odradek.io.base.processes import processes
from odradek.io.cli.shared.terminal import Parser, run
from odradek.io.testing import warm_up

PROTOCOLS = (1,)
REQUEST_BYTES_MAX = 8 << 20

EXAMPLES = """The libraries start this command themselves.  It ends, with its brokers, when its standard input does.

examples:
  odradek harness --protocol 1     # then type: id=1&verb=start&topic=orders"""


def main(argv: list[str]) -> int:
    """Run `odradek harness`; returns the exit code."""
    return run(_harness, argv)


def _harness(argv: list[str]) -> int:
    parser = Parser("odradek harness", "Run brokers for the test libraries of JUnit, Go and Node.", EXAMPLES)
    parser.add_argument("--protocol", type=int, required=True, metavar="N", help="the version of the protocol")
    protocol = parser.parse_args(argv).protocol
    if protocol not in PROTOCOLS:
        raise Usage(f"this release does not know the protocol {protocol}: install the odradek of the library's release")
    # ^C also reaches the test process, whose clients may need their brokers for an orderly end.
    signal.signal(signal.SIGINT, signal.default_int_handler if sys.stdin.isatty() else lambda number, frame: None)
    end_with_parent("harness")  # A child of the test process may have inherited the pipe.
    warm_up()

    from odradek.io.cli.start.harness_requests import Harness, Request  # noqa: PLC0415 - while the fork server loads

    harness = Harness()
    requests = processes.standard_input()
    os.chdir("/")  # The test may remove its directory.
    try:
        while line := requests.readline(REQUEST_BYTES_MAX + 1):
            if len(line) > REQUEST_BYTES_MAX:
                raise Failed(f"a request is longer than {REQUEST_BYTES_MAX} bytes")
            if line.endswith(b"\n"):  # Otherwise the test process has ended while it was writing.
                harness.accept(Request(line))
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)  # The watch of the parent must not interrupt the clean-up.
        harness.end()
    return 0
