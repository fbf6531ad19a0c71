"""The command `odradek topic keep-local` ends the conflict of a held partition with its bucket or its other replicas.

Invariant: without --execute nothing is changed.
"""

import sys

from odradek.core.errors import ErrorCode
from odradek.core.wire.tiers import KEEP_LOCAL
from odradek.io.base.errors import Failed
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_rows
from odradek.io.cli.shared.places import FORM, partitions_named
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client
from odradek.io.client.admin.logs import delete_records
from odradek.io.client.errors import ClientError, ServerError
from odradek.io.tools.destructive import steps
from odradek.io.tools.destructive.steps import DestructiveStep

RELEASED = "keeps its local log"


def keep_local(argv: list[str]) -> int:
    """Run `odradek topic keep-local`."""
    parser = Parser(
        "odradek topic keep-local",
        "Let partitions that `odradek cluster health` reports as bucket-held or records-held continue with their "
        "leaders' logs.  Uploads that do not fit these logs are then removed from the bucket, so save them first with "
        "the command that health prints.  Records that a repair has lost at the leader are no longer kept elsewhere.",
        "example:\n  odradek topic keep-local events:0 --execute",
    )
    parser.add_argument("partitions", nargs="+", metavar=FORM)
    parser.add_argument("--execute", action="store_true", help="decide; without it, only show the partitions")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    with client(args) as connected:
        partitions = partitions_named(connected, args.partitions)
        named = steps.named("partition", partitions)
        loss = f"If held, {named} will lose the uploads that do not fit the log, and the records that its leader lacks."
        announce(connected, DestructiveStep(loss), preview=not args.execute)
        if not args.execute:
            show_rows(args.output, "TOPIC PARTITION", list(partitions))
            print("Nothing was changed: add --execute to decide for those that are held.", file=sys.stderr)
            return 0
        results = delete_records(connected, dict.fromkeys(partitions, KEEP_LOCAL))
    outcomes = {partition: _outcome(result) for partition, result in results.items()}
    show_rows(args.output, "TOPIC PARTITION RESULT", [(*partition, text) for partition, text in outcomes.items()])
    if RELEASED not in outcomes.values():
        raise Failed("none of these partitions is held: `odradek cluster health` names those that are")
    return 0


def _outcome(result: int | ClientError) -> str:
    if isinstance(result, ServerError) and result.code == ErrorCode.OFFSET_OUT_OF_RANGE:
        return "is not held"
    if isinstance(result, ClientError):
        raise result
    return RELEASED
