"""This module formats the report of a run: a short summary, or a box with everything needed to reproduce a failure.

Invariant: the command in the box repeats the failure.
"""

import os
import subprocess
import textwrap

from odradek.sim.checkers.account.accounting import ACCOUNT
from odradek.sim.operating.acts import OPERATOR
from odradek.sim.report.account import account_lines
from odradek.sim.report.service import service_lines
from odradek.sim.report.unchecked import SPEC, compared_steps, unchecked
from odradek.sim.run import CRASH, OK, STUCK, WRONG, Outcome
from odradek.sim.world import TOOK_EFFECT

HEADINGS = {OK: "ok", CRASH: "the node crashed", WRONG: "a rule does not hold", STUCK: "the run never finished"}
WIDTH = 110
LABEL = 12


def box(outcome: Outcome, seed: str, command: str) -> str:
    """Format a failure as a framed box, with the rule, the step, and the command that repeats it."""
    explain_command = command.replace("sim run --seed", "sim explain --seed").replace(
        "sim replay", "sim explain --plan"
    )
    rows = [
        ("seed", seed),
        ("rule", outcome.rule),
        ("what", outcome.what),
        ("step", f"{outcome.steps} at simulated {outcome.where}, hash {outcome.digest}"),
        ("again", command),
        ("look", f"{explain_command} --last 40"),
        ("commit", commit()),
    ]
    if outcome.known_limit is not None:
        rows.insert(3, ("known", f"a limit of the broker, as in traces/open/{outcome.known_limit.value}.json"))
    lines = [f"┌─ {HEADINGS[outcome.code]} " + "─" * (WIDTH - len(HEADINGS[outcome.code]) - 3)]
    for name, text in rows:
        width = WIDTH - LABEL
        parts = [line[at : at + width] for line in text.splitlines() for at in range(0, len(line), width)] or [""]
        lines.append(f"│ {name:<8} {parts[0]}")
        lines += [f"│ {'':<8} {part}" for part in parts[1:12]]
    lines += [f"│ {'':<8} {line}"[: WIDTH + 1] for line in outcome.traceback_text.splitlines()[-TRACEBACK_LINES:]]
    lines.append("└" + "─" * WIDTH)
    return "\n".join(lines)


TRACEBACK_LINES = 12
"""How many of the last lines of a traceback are shown."""


def summary(outcome: Outcome, cpu_s: float, *, with_details: bool = False) -> list[str]:
    """Summarise a successful run in a few lines: the verdict, the faults that took effect, the operator's acts, the
    account of records with the causes of each loss, and what was and was not checked. `cpu_s` is its processor time."""
    simulated = outcome.simulated_ms / 1000
    tallies = outcome.tallies
    head = (
        f"ok  {outcome.steps} steps, {simulated:.1f} simulated s in {cpu_s:.1f} CPU s"
        f" ({simulated / max(cpu_s, 1e-9):.0f}x), hash {outcome.digest}"
    )
    return [
        head,
        *_labelled("took effect", _ranked(_with_prefix(tallies, TOOK_EFFECT))),
        *_labelled("operator", _ranked(_with_prefix(tallies, OPERATOR))),
        *_labelled("account", account_lines(tallies)),
        *_labelled("lost", [f"{count:,} of {what}" for what, count in outcome.losses.items()]),
        *_labelled("clients", service_lines(tallies)),
        *_labelled("spec steps", _ranked(compared_steps(tallies))),
        *_labelled("not checked", unchecked(tallies, with_names=with_details)),
    ]


def counts(tallies: dict[str, int]) -> list[str]:
    """Format the counters that the summary leaves out."""
    rest = {
        name: count
        for name, count in tallies.items()
        if not name.startswith((TOOK_EFFECT, OPERATOR, ACCOUNT)) and not (name.startswith(SPEC) and "." in name)
    }
    return _labelled("counts", _ranked(rest))


def _with_prefix(tallies: dict[str, int], prefix: str) -> dict[str, int]:
    return {name.removeprefix(prefix): count for name, count in tallies.items() if name.startswith(prefix)}


def _ranked(by_name: dict[str, int]) -> list[str]:
    """Return one paragraph with the counts, the largest first, or no paragraph if there are no counts."""
    ranked = sorted(by_name.items(), key=lambda item: (-item[1], item[0]))
    return [", ".join(f"{count:,} {what}" for what, count in ranked)] if ranked else []


def _labelled(label: str, paragraphs: list[str]) -> list[str]:
    lines: list[str] = []
    for text in paragraphs:
        shown = f"    {'' if lines else label:<{LABEL}} {text}"
        lines += textwrap.wrap(shown, WIDTH, subsequent_indent=" " * (LABEL + 5), break_on_hyphens=False)
    return lines


def commit() -> str:
    """The commit of the checkout this runs from, with a + when files differ from it; "unknown" outside one."""
    here = os.path.dirname(os.path.abspath(__file__))
    try:
        head = _git(here, "rev-parse", "--short=12", "HEAD")
        changed = _git(here, "status", "--porcelain", "--untracked-files=no")
    except OSError, subprocess.CalledProcessError:
        return "unknown"
    return head + ("+" if changed else "")


def _git(here: str, *words: str) -> str:
    done = subprocess.run(["git", "-C", here, *words], capture_output=True, text=True, check=True)
    return done.stdout.strip()
