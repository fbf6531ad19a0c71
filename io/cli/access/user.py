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
from odradek.io.base.named_files import read_file
from odradek.io.base.text import shown
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_errors, show_result, show_rows
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, int_range, put, run, verbs
from odradek.io.client.admin.users import delete_user, set_password, users
from odradek.io.client.tasks import together
from odradek.io.tools.destructive import steps
from odradek.io.tools.destructive.steps import DestructiveStep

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
    """Run `odradek user create`, which creates a SCRAM user with a password that it reads."""
    parser = _with_password("create", "Create a user.", "both")
    parser.add_argument("--if-not-exists", action="store_true", help="leave a user that exists as it is")
    args = parser.parse_args(argv)
    with client(args) as connected:
        exists = args.name in users(connected)
        if exists and not args.if_not_exists:
            raise Failed(f"user {shown(args.name)} exists already: `{PROG} alter` changes its password")
        if not exists:
            set_password(connected, args.name, _password(args), args.mechanism or SCRAMS, args.iterations)
    text = f"User {shown(args.name)} exists already." if exists else f"Created user {shown(args.name)}."
    show_result(args.output, text, user=args.name, result="exists" if exists else "created")
    return 0


def alter(argv: list[str]) -> int:
    """Run `odradek user alter`, which changes the password of a user."""
    args = _with_password("alter", "Change the password of a user.", "all that it has").parse_args(argv)
    with client(args) as connected:
        has = users(connected, (args.name,)).get(args.name, {})
        set_password(connected, args.name, _password(args), args.mechanism or has, args.iterations)
        announce(
            connected, DestructiveStep(f"This ends all further logins of {shown(args.name)} with the old password.")
        )
    show_result(args.output, f"Changed the password of user {shown(args.name)}.", user=args.name, result="altered")
    return 0


def listing(argv: list[str]) -> int:
    """Run `odradek user list`, which shows users with their mechanisms and iterations."""
    parser = Parser(f"{PROG} list", "List users.", f"examples:\n  {PROG} list\n  {PROG} list alice -o json")
    parser.add_argument("names", nargs="*", metavar="NAME")
    output_option(parser, "one object with all users")
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    with client(args) as connected:
        by_name = users(connected, args.names)
    rows = [(name, *credential) for name in sorted(by_name) for credential in by_name[name].items()]
    if args.output == "json":
        put(json.dumps(by_name, indent=2) + "\n")
    else:
        show_rows(args.output, "USER MECHANISM ITERATIONS", rows)
    return 0


def delete(argv: list[str]) -> int:
    """Run `odradek user delete`, which deletes the credentials of users."""
    summary = "Delete users.  Their connections and tokens end after five seconds; their ACLs stay."
    parser = Parser(f"{PROG} delete", summary, f"examples:\n  {PROG} delete alice")
    parser.add_argument("names", nargs="+", metavar="NAME")
    _mechanisms(parser, "all")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    what = f"{' and '.join(args.mechanism)} of user" if args.mechanism else "user"
    with client(args) as connected:
        outcomes = together(args.names, lambda name: delete_user(connected, name, args.mechanism))
        for name in outcomes.succeeded:
            announce(connected, steps.deleting_credentials(name, args.mechanism))
            show_result(args.output, f"Deleted {what} {shown(name)}.", user=name, result="deleted")
    return show_errors(outcomes.errors.values())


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
    parser.add_argument("--password", type=_reject_password_option, help=argparse.SUPPRESS)
    iterations = int_range(ITERATIONS_MIN, ITERATIONS_MAX)
    parser.add_argument("--iterations", type=iterations, default=ITERATIONS_MIN, metavar="N", help="(%(default)s)")
    _mechanisms(parser, mechanisms)
    output_option(parser)
    add_cluster_options(parser)
    return parser


def _reject_password_option(text: str) -> str:
    raise argparse.ArgumentTypeError("other users of this machine would see it: use standard input or --password-file")


def _password(args: argparse.Namespace) -> str:
    try:
        if args.password_file:
            data = read_file(args.password_file, PASSWORD_BYTES_MAX)
        elif sys.stdin is None or sys.stdin.isatty():
            data = getpass.getpass("New password: ").encode()
            if getpass.getpass("Again: ").encode() != data:
                raise Failed("the two passwords differ")
        else:
            data = sys.stdin.buffer.read(PASSWORD_BYTES_MAX + 1)
        password = text_of(data, args.password_file or "standard input").rstrip("\r\n")
    except EOFError, UnicodeError:
        password = ""
    if not password or "\n" in password or len(data) > PASSWORD_BYTES_MAX:
        raise Failed(f"a password is one line of text, with 1 to {PASSWORD_BYTES_MAX} bytes")
    return password
