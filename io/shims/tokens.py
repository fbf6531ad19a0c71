"""This shim implements `kafka-delegation-tokens.sh`.

Unlike `odradek token`, it prints the secrets of tokens, and identifies tokens by their secrets.
"""

import argparse
from base64 import b64decode, b64encode
from collections.abc import Iterable
from time import localtime, strftime

from odradek.io.cli.access.tokens import YEAR_3000_S
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.tables import table
from odradek.io.cli.shared.terminal import put
from odradek.io.client.admin.tokens import Token, create_token, expire_token, renew_token, tokens
from odradek.io.shims.options import LONG, Options, connect, required
from odradek.io.tools.destructive import steps

HEAD = ("TOKENID", "HMAC", "OWNER", "REQUESTER", "RENEWERS", "ISSUEDATE", "EXPIRYDATE", "MAXDATE")


def main(argv: list[str]) -> None:
    options = Options("kafka-delegation-tokens", "Create, describe, renew and expire delegation tokens.")
    options.actions("create describe renew expire")
    options.lists("owner-principal renewer-principal", lambda text: text.strip().removeprefix("User:"))
    options.values("max-life-time-period renew-time-period expiry-time-period", LONG, -1)
    options.values("hmac", _secret)
    args = options.parse_args(argv)
    owners = args.owner_principal
    with connect(args) as client:
        if args.action == "create":
            created = create_token(client, next(iter(owners), ""), args.renewer_principal, args.max_life_time_period)
            print(f"Created delegation token with tokenId : {created.id}")
            _show([created])
        elif args.action == "describe":
            listed = [token for token in tokens(client) if not owners or token.owner.removeprefix("User:") in owners]
            print(f"Total number of tokens : {len(listed)}")
            _show(listed)
        else:
            hmac = required(args, "hmac")
            name = next((token.id for token in tokens(client) if token.hmac == hmac), "")
            if args.action == "renew":
                expires = renew_token(client, name, args.renew_time_period)
            else:
                expires = expire_token(client, name, args.expiry_time_period)
                if args.expiry_time_period <= 0:
                    announce(client, steps.expiring_token(name))
            print(f"Completed {args.action} operation. New expiry date : {_date(expires)}")


def _secret(text: str) -> bytes:
    try:
        return b64decode(text, validate=True)
    except ValueError:
        raise argparse.ArgumentTypeError("it is not base64") from None


def _show(listed: Iterable[Token]) -> None:
    rows = []
    for token in listed:
        users = token.owner, token.requester, f"[{', '.join(token.renewers)}]"
        rows.append(
            (token.id, b64encode(token.hmac).decode(), *users, *map(_date, (token.issued, token.expires, token.ends)))
        )
    put("\n" + table(HEAD, rows))


def _date(ms: int) -> str:
    return strftime("%Y-%m-%dT%H:%M", localtime(min(max(ms // 1000, 0), YEAR_3000_S)))
