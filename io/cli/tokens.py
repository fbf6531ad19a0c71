"""The command `odradek token` creates, lists, renews and expires delegation tokens.

Invariant: only `create` prints the secret of a token, and no verb takes one.
"""

import argparse
from datetime import UTC, datetime

from odradek.io.base.text import shown
from odradek.io.cli.listings import output_option, show_result, show_rows
from odradek.io.cli.terminal import Parser, client, counted, reaching, run, verbs
from odradek.io.client.admin.tokens import create_token, expire_token, renew_token, tokens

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
    """`token create`."""
    examples = f"examples:\n  {PROG} create --renewer scheduler >> job.properties"
    parser = Parser(f"{PROG} create", "Create a token, and print the client properties for it.", examples)
    parser.add_argument("--owner", default="", metavar="USER", type=_user, help="(the user that is logged in)")
    parser.add_argument("--renewer", action="append", default=[], metavar="USER", type=_user, help="may renew it too")
    about = "for how long it can be renewed (the broker's maximum)"
    parser.add_argument("--max-life-ms", type=counted(-1, 2**63 - 1), default=-1, metavar="MS", help=about)
    output_option(parser)
    reaching(parser)
    chosen = parser.parse_args(argv)
    with client(chosen) as connected:
        token = create_token(connected, chosen.owner, chosen.renewer, chosen.max_life_ms)
    head = f"# Token {shown(token.id)} of {shown(token.owner)} expires at {_time(token.expires)}."
    fields = {"id": token.id, "owner": token.owner, "expires": _time(token.expires), "sasl_jaas_config": token.jaas}
    show_result(chosen.output, f"{head}\nsasl.jaas.config={token.jaas}", **fields)
    return 0


def listing(argv: list[str]) -> int:
    """`token list`."""
    parser = Parser(f"{PROG} list", "List the tokens, without their secrets.", f"examples:\n  {PROG} list")
    output_option(parser)
    reaching(parser)
    chosen = parser.parse_args(argv)
    with client(chosen) as connected:
        found = tokens(connected)
    rows = [(token.id, token.owner, list(token.renewers), _time(token.expires), _time(token.ends)) for token in found]
    show_rows(chosen.output, "ID OWNER RENEWERS EXPIRES RENEWABLE-UNTIL", rows)
    return 0


def renew(argv: list[str]) -> int:
    """`token renew ID`."""
    chosen = _one("renew", "Extend the time of a token.", argv)
    with client(chosen) as connected:
        expires = _time(renew_token(connected, chosen.id))
    show_result(chosen.output, f"Token {chosen.id} expires at {expires}.", id=chosen.id, expires=expires)
    return 0


def expire(argv: list[str]) -> int:
    """`token expire ID`."""
    chosen = _one("expire", "Delete a token.  Its connections stay until they must log in again.", argv)
    with client(chosen) as connected:
        expire_token(connected, chosen.id)
    show_result(chosen.output, f"Deleted token {chosen.id}.", id=chosen.id, result="deleted")
    return 0


def _one(verb: str, summary: str, argv: list[str]) -> argparse.Namespace:
    parser = Parser(f"{PROG} {verb}", summary, f"examples:\n  {PROG} {verb} Zk3vQm1xT9a0bXc2VGhlZQ")
    parser.add_argument("id", metavar="ID")
    output_option(parser)
    reaching(parser)
    return parser.parse_args(argv)


def _user(text: str) -> str:
    return text.removeprefix("User:")


def _time(ms: int) -> str:
    return datetime.fromtimestamp(min(max(ms // 1000, 0), YEAR_3000_S), UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
