"""The command `odradek token` creates, lists, renews and expires delegation tokens.

Invariant: only `create` prints the secret of a token, and no verb takes one.
"""

import argparse
from datetime import UTC, datetime

from odradek.io.base.text import shown
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_result, show_rows
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, int_range, run, verbs
from odradek.io.client.admin.tokens import create_token, expire_token, renew_token, tokens
from odradek.io.tools.destructive import steps

PROG = "odradek token"
YEAR_3000_S = 32_503_680_000


def main(argv: list[str]) -> int:
    """Run `odradek token …`; returns the exit code."""
    known = {
        "create": (create, "create a token, and print the client properties for it"),
        "list": (listing, "list the tokens"),
        "renew": (renew, "extend the time of a token"),
        "expire": (expire, "delete a token"),
    }
    return run(lambda rest: verbs(PROG, "Delegation tokens: temporary passwords of a user.", known, rest), argv)


def create(argv: list[str]) -> int:
    """Run `odradek token create`, which creates a delegation token and prints the client property for it."""
    examples = f"examples:\n  {PROG} create --renewer scheduler >> job.properties"
    parser = Parser(f"{PROG} create", "Create a token, and print the client properties for it.", examples)
    parser.add_argument("--owner", default="", metavar="USER", type=_user, help="(the user that is logged in)")
    parser.add_argument("--renewer", action="append", default=[], metavar="USER", type=_user, help="may renew it too")
    about = "for how long it can be renewed (the broker's maximum)"
    parser.add_argument("--max-life-ms", type=int_range(-1, 2**63 - 1), default=-1, metavar="MS", help=about)
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    with client(args) as connected:
        token = create_token(connected, args.owner, args.renewer, args.max_life_ms)
    head = f"# Token {shown(token.id)} of {shown(token.owner)} expires at {_time(token.expires)}."
    fields = {"id": token.id, "owner": token.owner, "expires": _time(token.expires), "sasl_jaas_config": token.jaas}
    show_result(args.output, f"{head}\nsasl.jaas.config={token.jaas}", **fields)
    return 0


def listing(argv: list[str]) -> int:
    """Run `odradek token list`, which lists the tokens without their secrets."""
    parser = Parser(f"{PROG} list", "List the tokens, without their secrets.", f"examples:\n  {PROG} list")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    with client(args) as connected:
        listed = tokens(connected)
    rows = [(token.id, token.owner, list(token.renewers), _time(token.expires), _time(token.ends)) for token in listed]
    show_rows(args.output, "ID OWNER RENEWERS EXPIRES RENEWABLE-UNTIL", rows)
    return 0


def renew(argv: list[str]) -> int:
    """Run `odradek token renew ID`, which extends a token's expiry time."""
    args = _parse_token_id("renew", "Extend a token's lifetime.", argv)
    with client(args) as connected:
        expires = _time(renew_token(connected, args.id))
    show_result(args.output, f"Token {args.id} expires at {expires}.", id=args.id, expires=expires)
    return 0


def expire(argv: list[str]) -> int:
    """Run `odradek token expire ID`, which deletes a token."""
    args = _parse_token_id("expire", "Delete a token, and end its connections.", argv)
    with client(args) as connected:
        expire_token(connected, args.id)
        announce(connected, steps.expiring_token(args.id))
    show_result(args.output, f"Deleted token {args.id}.", id=args.id, result="deleted")
    return 0


def _parse_token_id(verb: str, summary: str, argv: list[str]) -> argparse.Namespace:
    parser = Parser(f"{PROG} {verb}", summary, f"examples:\n  {PROG} {verb} Zk3vQm1xT9a0bXc2VGhlZQ")
    parser.add_argument("id", metavar="ID")
    output_option(parser)
    add_cluster_options(parser)
    return parser.parse_args(argv)


def _user(text: str) -> str:
    return text.removeprefix("User:")


def _time(ms: int) -> str:
    return datetime.fromtimestamp(min(max(ms // 1000, 0), YEAR_3000_S), UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
