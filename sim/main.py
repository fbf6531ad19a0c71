"""The `sim` command runs the whole broker from a seed, and has subcommands to investigate a seed that fails.

Exit codes: 0 success, 1 the node crashed, 2 a rule was violated, 3 the run never finished, 64 invalid command line,
130 interrupted.

Invariant: only the code of the chosen subcommand is imported.
"""

import argparse
import sys
from typing import Final, NoReturn

from odradek.sim.build import use_named_build
from odradek.sim.garbage import collect_seldom
from odradek.sim.service_options import add_service_options
from odradek.sim.terminal import BAD_COMMAND, printing, refuse

COMMANDS: Final = {
    "to test your own service": {
        "service": "test your own service against a simulated cluster with faults",
    },
    "to test the broker with a seed": {
        "run": "run one seed with all checks",
        "explain": "show a run, one line for each step",
        "shrink": "make a failing plan as small as it gets",
        "replay": "run a plan that is kept in a file",
    },
    "for the maintainers of Odradek": {
        "fleet": "run many seeds, print one table",
        "walkthroughs": "play the scripted checks of the manual's promises",
        "twice": "run a seed in two processes that differ in hash seed, locale and cores",
        "canaries": "plant known bugs, and count the steps until each is found",
        "traces": "check that stored traces fail without their fixes",
        "mutate": "change the core by machine, and count the changes that seeds find",
    },
}
"""The summary of each command, under its heading in `sim --help`."""

SUMMARIES: Final = {name: text for commands in COMMANDS.values() for name, text in commands.items()}

EXAMPLES: Final = """\
examples:
  sim service billing.py --topic orders --records samples.jsonl

  sim run                             a random seed; its number is printed first
  sim run --seed 7 --nodes 3          that seed, with a cluster
  sim run --seed 7 --workload none    without the workloads that the seed draws, such as transactions and logins

A seed becomes a plan (settings, clients, faults), and the plan one run in simulated time, with every step checked.
The same seed takes the same steps on every machine.  When it fails, its box names the rule and the step; then:

  sim explain --seed 7 --last 40      the steps before the failure, one a line
  sim shrink --seed 7 -o small.json   the smallest plan that still fails by that rule
  sim replay small.json               run that plan

exit codes: 0 all is well, 1 the node crashed, 2 a rule does not hold, 3 the run never finished, 64 no such command
"""


class Parser(argparse.ArgumentParser):
    """An argument parser that exits with 64 on a usage error, because argparse's 2 means a violated rule here."""

    def error(self, message: str) -> NoReturn:
        self.exit(BAD_COMMAND, f"{self.prog}: {message}; {self.prog} --help explains\n")


def main(argv: list[str] | None = None) -> int:
    """Run one subcommand and return its exit code."""
    words = sys.argv[1:] if argv is None else argv
    top = parser(next((word for word in words if word in SUMMARIES), None))
    options = top.parse_args(words)
    options.words = words
    if options.act is None:
        top.print_help()
        return BAD_COMMAND
    if why := use_named_build():
        print(f"sim: {why}, so the nodes run interpreted", file=sys.stderr)
    if argv is None:  # Otherwise the process belongs to the caller.
        collect_seldom()
    return printing(lambda: options.act(options))


def parser(chosen: str | None = None) -> Parser:
    """Build the parser. Only the `chosen` subcommand gets its options, because they need its code."""
    groups = [
        "\n".join([f"{heading}:", *(f"  {name:<14}{text}" for name, text in commands.items())])
        for heading, commands in COMMANDS.items()
    ]
    purpose = "Test your own service, or the broker itself, against faults that a seed repeats."
    top = Parser(
        prog="sim",
        usage="sim [-h] COMMAND ...",
        description="\n\n".join([purpose, *groups]),
        epilog=EXAMPLES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    top.set_defaults(act=None)
    subparsers = top.add_subparsers(prog="sim", metavar="COMMAND", help=argparse.SUPPRESS, parser_class=Parser)
    parsers = {name: subparsers.add_parser(name, description=f"{text}.") for name, text in SUMMARIES.items()}
    if chosen == "service":
        add_service_options(parsers[chosen])
        parsers[chosen].set_defaults(act=run_service)
    elif chosen is not None:
        from odradek.sim.broker_commands import BROKER_COMMANDS  # noqa: PLC0415 - start-up time

        command = BROKER_COMMANDS[chosen]
        command.add_options(parsers[chosen])
        parsers[chosen].set_defaults(act=command.act)
        parsers[chosen].description = f"{SUMMARIES[chosen]}.  {command.hint}".strip()
    return top


def run_service(options: argparse.Namespace) -> int:
    from odradek.sim.testing.command import main as command  # noqa: PLC0415 - start-up time

    try:
        return command.run(options)
    except ValueError as error:
        refuse(str(error))


if __name__ == "__main__":
    sys.exit(main())
