"""Runs `sim service` on the mutants of the samples, and compares each verdict with the sample's ledger.

    python -m tests.sim.testing.mutants.trials [SAMPLE[/MUTANT] ...]

A mutant is a commit: it is tested with the file that `--approve` has written for its correct sample. The verdict is
wrong if the command passes although a run has done harm, or reports a loss although none has.
"""

import io
import json
import os
import re
import shutil
import sys
import tempfile
from contextlib import redirect_stderr, redirect_stdout
from functools import partial
from pathlib import Path
from typing import NamedTuple
from unittest import mock

from odradek.sim.main import main as sim
from odradek.sim.testing.command import main as command
from odradek.sim.testing.command.trial.trial import Trial
from tests.sim.testing.mutants import ledgers
from tests.sim.testing.mutants.mutations import mutants_of

ROOT = Path(__file__).parents[4]
FOLDER = Path(__file__).with_name("samples")
ORDERS = [
    {"id": "order-{n}", "item": "tea-{n%4}", "quantity": quantity, "cents": cents}
    for quantity, cents in ((2, 250), (3, 199), (5, 1200))
]
PROVIDER = {"http": ["http://pay/charges", "http://pay/refunds"]}
SAMPLES = {
    "saga": ({"topic": "orders"}, PROVIDER | {"output": ["table orders", "table stock"], "topics": ["cancelled"]}),
    "checkout": ({"post": "http://shop:8080/orders"}, PROVIDER),
    "invoicing": ({"topic": "orders"}, {"output": ["table turnover"]}),
}
"""For each sample: where its input goes, and the rest of its system file."""
OPTIONS = "--untraced --minutes=0 --quiet-seconds=25 --partitions=1 --exactly-once --faults=kill,call-refused"
HARM = "the ledger says: "
ACCUSATIONS = ("Data was lost", "Records were skipped", "The final state is wrong")


class Verdict(NamedTuple):
    code: int
    headline: str
    harm: str
    """The first harm in any run; empty if there was none."""
    output: str

    @property
    def is_right(self):
        return self.code in (2, 3) if self.harm else not self.headline.startswith(ACCUSATIONS)


class Failed(Exception):
    """This ends a search at its first confirmed failure. The runs after that would only refine the report."""


def mutants(sample):
    return mutants_of((FOLDER / f"{sample}.py").read_text())


def approve(sample, folder):
    """Write the system file of a sample into a folder, and approve its outcomes."""
    source, rest = SAMPLES[sample]
    service = {"command": "python service.py", "environment": {"DATABASE": "{home}/db"}}
    system = {"services": {"shop": service}, "inputs": [source | {"samples": ORDERS, "count": 24}], **rest}
    (folder / "shop.yaml").write_text(json.dumps(system))
    shutil.copy(FOLDER / "parts.py", folder)
    return verdict_on(sample, (FOLDER / f"{sample}.py").read_text(), folder, "--approve")


def verdict_on(sample, source, folder, *options):
    (folder / "service.py").write_text(source)
    search_in_child = command.search_in_child

    def search_with_ledger(search, *rest):
        return search_in_child(search._replace(strategy=partial(with_ledger, sample, search.strategy)), *rest)

    out = io.StringIO()
    errors = io.StringIO()
    variables = {"PYTHONPATH": str(ROOT), "SIM_LATE_SECONDS": "0"}
    with (
        mock.patch.object(command, "search_in_child", search_with_ledger),
        mock.patch.dict(os.environ, variables),
        redirect_stdout(out),
        redirect_stderr(errors),
    ):
        code = sim(["service", str(folder / "shop.yaml"), *OPTIONS.split(), *options])
    harm = re.search(f"{HARM}(.*)", errors.getvalue())
    return Verdict(code, out.getvalue().partition("\n")[0], harm[1] if harm else "", errors.getvalue() + out.getvalue())


def with_ledger(sample, strategy, runner, search, show, publish):
    """This runs in the search process. Each run gets a warning if the ledger finds harm in what it has last read."""
    observe = Trial._observation

    async def observe_with_ledger(trial, *arguments):
        observation = await observe(trial, *arguments)
        orders = [json.loads(record.value or record.steps[0].body) for record in trial._test.inputs]
        confirmed = {orders[index]["id"] for index in observation.written}
        harms = list(getattr(ledgers, sample)(orders, confirmed, ledgers.Books(observation.effects)))
        warnings = trial._world.warnings
        warnings[:] = [text for text in warnings if not text.startswith(HARM)] + [HARM + harm for harm in harms[:1]]
        return observation

    def stop_at_failure(findings):
        if findings.failure is not None:
            raise Failed(findings)

    Trial._observation = observe_with_ledger
    try:
        return strategy(runner, search, show, stop_at_failure)
    except Failed as failed:
        return failed.args[0]


def main(chosen):
    wrong = 0
    print("| mutant | verdict | harm | exit code | processor seconds | report |\n|---|---|---|---|---|---|")
    for sample in SAMPLES:
        own = {name: source for name, source in mutants(sample).items() if {sample, f"{sample}/{name}"} & set(chosen)}
        with tempfile.TemporaryDirectory() as folder:
            for name in ["correct"] * bool(own) + list(own):
                before = sum(os.times()[:4])
                verdict = verdict_on(sample, own[name], Path(folder)) if name in own else approve(sample, Path(folder))
                is_right = verdict.is_right if name in own else not (verdict.code or verdict.harm)
                cells = "right" if is_right else "WRONG", verdict.harm or "none", str(verdict.code)
                seconds = sum(os.times()[:4]) - before
                print(
                    f"| {sample}/{name} | {' | '.join(cells)} | {seconds:.1f} | {verdict.headline[:100]} |", flush=True
                )
                if not is_right:
                    wrong += 1
                    print(verdict.output, file=sys.stderr, flush=True)
    return 1 if wrong else 0


if __name__ == "__main__":
    from tests.sim.testing.mutants import trials  # The search process finds `with_ledger` only under this name.

    sys.exit(trials.main(sys.argv[1:] or SAMPLES))
