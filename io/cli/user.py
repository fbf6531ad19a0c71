"""The command `odradek user` creates, alters, lists and deletes the SCRAM users of a cluster.

Invariant: no option takes a password.
"""

import argparse
import getpass
import json
import sys

from odradek.core.security.sasl.scram import ITERATIONS_MAX, ITERATIONS_MIN, SCRAMS
from odradek.io.base.encodings import text_of
from odradek.io.base.errors import Failed
from odradek.io.base.text import shown
from odradek.io.cli.listings import output_option, show_result, show_rows
from odradek.io.cli.terminal import Parser, client, counted, put, reaching, run, verbs
from odradek.io.client.admin.users import delete_user, set_password, users

PROG = "odradek user"
PASSWORD_BYTES_MAX = 4096


def main(argv: list[str]) -> int:
    """Run `odradek user …`; returns the exit code."""
    known = {
        "create": (create, "create a user"),
        "alter": (alter, "change the password of a user"),
        "list": (listing, "list the users and their mechanisms"),
        "delete": (delete, "delete users"),
    }
    return run(lambda rest: verbs(PROG, "The users that log in with SCRAM.", known, rest), argv)


def create(argv: list[str]) -> int:
    """`user create NAME`."""
    parser = _with_password("create", "Create a user.", "both")
    parser.add_argument("--if-not-exists", action="store_true", help="leave a user that exists as it is")
    chosen = parser.parse_args(argv)
    with client(chosen) as connected:
        exists = chosen.name in users(connected)
        if exists and not chosen.if_not_exists:
            raise Failed(f"user {shown(chosen.name)} exists already: `{PROG} alter` changes its password")
        if not exists:
            set_password(connected, chosen.name, _password(chosen), chosen.mechanism or SCRAMS, chosen.iterations)
    text = f"User {shown(chosen.name)} exists already." if exists else f"Created user {shown(chosen.name)}."
    show_result(chosen.output, text, user=chosen.name, result="exists" if exists else "created")
    return 0


def alter(argv: list[str]) -> int:
    """`user alter NAME`."""
    chosen = _with_password("alter", "Change the password of a user.", "all that it has").parse_args(argv)
    with client(chosen) as connected:
        has = users(connected, (chosen.name,)).get(chosen.name, {})
        set_password(connected, chosen.name, _password(chosen), chosen.mechanism or has, chosen.iterations)
    show_result(
        chosen.output, f"Changed the password of user {shown(chosen.name)}.", user=chosen.name, result="altered"
    )
    return 0


def listing(argv: list[str]) -> int:
    """`user list [NAME…]`."""
    parser = Parser(f"{PROG} list", "List users.", f"examples:\n  {PROG} list\n  {PROG} list alice -o json")
    parser.add_argument("names", nargs="*", metavar="NAME")
    output_option(parser, "one object with all users")
    reaching(parser)
    chosen = parser.parse_args(argv)
    with client(chosen) as connected:
        found = users(connected, chosen.names)
    rows = [(name, *credential) for name in sorted(found) for credential in found[name].items()]
    if chosen.output == "json":
        put(json.dumps(found, indent=2) + "\n")
    else:
        show_rows(chosen.output, "USER MECHANISM ITERATIONS", rows)
    return 0


def delete(argv: list[str]) -> int:
    """`user delete NAME…`."""
    summary = "Delete users.  Their ACLs and tokens stay, and their connections until they must log in again."
    parser = Parser(f"{PROG} delete", summary, f"examples:\n  {PROG} delete alice")
    parser.add_argument("names", nargs="+", metavar="NAME")
    _mechanisms(parser, "all")
    output_option(parser)
    reaching(parser)
    chosen = parser.parse_args(argv)
    what = f"{' and '.join(chosen.mechanism)} of user" if chosen.mechanism else "user"
    with client(chosen) as connected:
        for name in dict.fromkeys(chosen.names):
            delete_user(connected, name, chosen.mechanism)
            show_result(chosen.output, f"Deleted {what} {shown(name)}.", user=name, result="deleted")
    return 0


def _mechanisms(parser: Parser, default: str) -> None:
    about = f"only for this mechanism ({default})"
    parser.add_argument("--mechanism", action="append", default=[], type=str.upper, choices=SCRAMS, help=about)


def _with_password(verb: str, summary: str, mechanisms: str) -> Parser:
    parser = Parser(
        f"{PROG} {verb}",
        f"{summary}  The password is asked for, or read from standard input.",
        f'examples:\n  {PROG} {verb} alice\n  echo "$PASSWORD" | {PROG} {verb} alice --mechanism SCRAM-SHA-512',
    )
    parser.add_argument("name", metavar="NAME")
    parser.add_argument("--password-file", metavar="FILE", help="read the password from this file")
    parser.add_argument("--password", type=_never, help=argparse.SUPPRESS)
    iterations = counted(ITERATIONS_MIN, ITERATIONS_MAX)
    parser.add_argument("--iterations", type=iterations, default=ITERATIONS_MIN, metavar="N", help="(%(default)s)")
    _mechanisms(parser, mechanisms)
    output_option(parser)
    reaching(parser)
    return parser


def _never(text: str) -> str:
    raise argparse.ArgumentTypeError("other users of this machine would see it: use standard input or --password-file")


def _password(chosen: argparse.Namespace) -> str:
    try:
        if chosen.password_file:
            with open(chosen.password_file, "rb") as file:
                data = file.read(PASSWORD_BYTES_MAX + 1)
        elif sys.stdin is None or sys.stdin.isatty():
            data = getpass.getpass("New password: ").encode()
            if getpass.getpass("Again: ").encode() != data:
                raise Failed("the two passwords differ")
        else:
            data = sys.stdin.buffer.read(PASSWORD_BYTES_MAX + 1)
        password = text_of(data).rstrip("\r\n")
    except (EOFError, UnicodeError):
        password = ""
    if not password or "\n" in password or len(data) > PASSWORD_BYTES_MAX:
        raise Failed(f"a password is one line of text, with 1 to {PASSWORD_BYTES_MAX} bytes")
    return password
