"""Runs `sim service` on several kinds of service, each correct and with a bug, and prints a table of the verdicts.

    python -m tests.sim.testing.verdict.table [--only KIND,KIND] [options of sim service]

A correct service must pass 20 seeds with all its effects checked, and one with a bug must fail within them, for the
right reason. The exit code is 1 otherwise. `.ci/release services` runs the whole table with fewer seeds.
"""

import argparse
import os
import re
import subprocess
import sys
from pathlib import Path

SERVICES = Path(__file__).with_name("services")
POSTGRES = "--postgres postgresql://shop@db/shop --schema tables.sql"
KINDS = {
    "filtering": ("", "Data was lost: .* never reached large-orders"),
    "fan_out": ("", "Data was lost: .* lacks 1 of its 2 effects in parcels"),
    "bulk_insert": (POSTGRES, "Data was lost: .* never reached the table archive"),
    "upsert": (POSTGRES, "The final state is wrong: the table latest"),
    "aggregate": ("--redis redis://cache", "Data was lost: the Redis key total:"),
    "outbox": (POSTGRES, "Data was lost: .* never reached accepted"),
    "dead_letters": (POSTGRES, "Data was lost: .* never reached (the table payments|dead-letters)"),
    "transactions": ("--exactly-once", "Data was duplicated: .* reached invoices"),
    "http_calls": ("--exactly-once --http http://payments", "Data was duplicated: .* reached POST payments"),
    "rejecting": ("--dead-letters refused", r".*ValueError: badly formed.*\n\n.*set-up.* end as dead letters"),
    "stopping": ("", r".*StreamsException.*\n.*Caused by: .*Size of data is not 8\n\n.*set-up.* stops consuming"),
    "committing": ("", "A group never commits: the group shop"),
    "ordering": ("--strict", "Records are out of order: statuses breaks the order of the inputs with the key"),
    "pool": (f"{POSTGRES} --strict", "The final state is wrong: the table latest depends on timing"),
    "balance": (POSTGRES, "Data was duplicated: the table balances ends with balance="),
    "saga": ("", "Data was lost: .* never reached orders"),
    "joining": ("--topic payments --output paid", "Data was lost: .* never reached paid"),
    "caching": ("--redis redis://cache", "Data was lost: .* never reached invoices"),
    "migrating": (POSTGRES, "Data was lost: .* never reached the table orders"),
    "shutdown": ("", "Data was lost: .* never reached invoices.*\n.*SIGTERM at"),
    "refused_call": ("--http http://payments", "Data was lost: .* never reached POST payments.*\n.*the status 503"),
    "refused_send": ("", "Data was lost: .* never reached invoices.*\n.*a refusal of send"),
    "lost_reply": (f"--exactly-once {POSTGRES}", "Data was duplicated: .* the table archive"),
    "slow_call": ("--http http://payments", "Data was lost: .* never reached POST payments.*\n.*a slow reply"),
    "bad_input": ("", "Data was lost: .* never reached invoices.*\n.*cannot be parsed"),
}
"""For each service: its options, and how the report of its bug begins."""
INPUT = "--topic orders --records orders.jsonl --key-field customer --count 60 --seeds 20"


def verdict(kind, has_bug, options):
    """Return whether the verdict is right, and what the command has printed."""
    own, expected = KINDS[kind]
    command = [Path(sys.executable).with_name("sim"), "service", f"{kind}.py", *INPUT.split(), *own.split(), *options]
    command += ["--env", "BUG=1"] * has_bug
    done = subprocess.run(command, cwd=SERVICES, capture_output=True, text=True, check=False, timeout=3600)
    if has_bug:
        is_right = done.returncode == (3 if "set-up" in expected else 2) and re.match(expected, done.stdout) is not None
    else:
        is_right = done.returncode == 0 and not re.search("not checked|wrong order|race:", done.stdout)
    return is_right, done.stdout + done.stderr


def main():
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--only", default=",".join(KINDS))
    chosen, options = parser.parse_known_args()
    wrong = 0
    print("| service | variant | verdict | result | processor seconds |\n|---|---|---|---|---|")
    for kind in chosen.only.split(","):
        for has_bug in (True, False):
            before = sum(os.times()[2:4])
            is_right, output = verdict(kind, has_bug, options)
            result = re.search(r"\d+ seeds passed[^:]*|seed \d+ failed.*|$", output)[0]
            cells = kind, "bug" if has_bug else "correct", "right" if is_right else "WRONG", result
            print(f"| {' | '.join(cells)} | {sum(os.times()[2:4]) - before:.0f} |", flush=True)
            if not is_right:
                wrong += 1
                print(output, file=sys.stderr, flush=True)
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
