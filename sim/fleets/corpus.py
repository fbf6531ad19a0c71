"""This module keeps the corpus of `sim fleet --search`, which works like that of a coverage-guided fuzzer.

A *plan* is the input of one simulated run: its settings, clients and faults. A *variant* is a mutated plan. A *signal*
is a point of coverage: a note (a log message of a node), or a counter of the simulator, such as how often an action of
a TLA+ specification was taken. Reaching it 8, 64 or 512 times counts as a further signal each.

For each signal the corpus counts the runs that reached it, and keeps the plan that did so in the fewest steps. The next
variant is derived from the plan of a signal that few runs have reached, and that was seldom chosen before.

The corpus lives in a folder: `index.json`, a file `kept-*.json` for each plan, and `failed-*.json` for each variant
that has failed.

Invariant: there is at most one kept plan for each signal, and it has passed.
"""

import json
from hashlib import blake2b
from pathlib import Path
from random import Random
from typing import Final

import attrs

from odradek.sim.plans.plan import Plan, from_json, to_json
from odradek.sim.plans.vary import varied
from odradek.sim.run import Outcome
from odradek.sim.workloads.walkthroughs import NOTE_PREFIX, PLAYED, without_walkthroughs
from odradek.sim.world.aiming import PAIR

INDEX: Final = "index.json"
NOTE, STATE = "note: ", "state: "
FACTOR: Final = 8
"""Each power of this number that a count reaches is a signal of its own."""
IGNORED_PREFIXES: Final = (NOTE_PREFIX, PLAYED, "ms ", PAIR)
"""Notes and counters with these prefixes are no signals: they come from scripted tests, measure durations, or are so
many that each seems rare."""


@attrs.define(kw_only=True)
class Signal:
    """What the corpus knows about one signal."""

    note: str
    """The text of the note; empty for a counter."""
    file: str
    """The file name of the kept plan."""
    steps: int
    """The steps of that plan's run."""
    runs: int = 0
    """The number of runs that have reached the signal."""
    variants: int = 0
    """The number of variants that were drawn for its sake."""


def signals_of(outcome: Outcome) -> dict[str, str]:
    """Return the name of each signal that a run has reached, with the text of its note, if it has one."""
    signals = {}
    for prefix, counts in ((NOTE, outcome.notes), (STATE, outcome.tallies)):
        for text, count in counts.items():
            times = 1
            while times <= count and not text.startswith(IGNORED_PREFIXES):
                signals[prefix + text + (f", {times} times" if times > 1 else "")] = text if prefix == NOTE else ""
                times *= FACTOR
    return signals


class Corpus:
    """The corpus in a folder, which is created if it is missing. Raises OSError, or ValueError for a damaged one."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.signals: dict[str, Signal] = {}
        self.plans: dict[str, Plan] = {}
        """The kept plans, by file name."""
        folder.mkdir(parents=True, exist_ok=True)
        if (folder / INDEX).exists():
            self._load()

    def _load(self) -> None:
        try:
            stored = json.loads((self.folder / INDEX).read_bytes())
            self.signals = {name: Signal(**fields) for name, fields in stored.items()}
            for file in {signal.file for signal in self.signals.values()}:
                if Path(file).name != file:
                    raise ValueError(f"{file} lies outside it")
                self.plans[file] = from_json((self.folder / file).read_text("utf-8-sig"))
        except (ValueError, TypeError, KeyError, AttributeError) as error:
            raise ValueError(f"{self.folder} holds no plans of a fleet ({error}): name another folder") from None

    def add(self, plan: Plan, outcome: Outcome) -> list[str]:
        """Count the signals of a run that has passed, and keep its plan if it is the shortest for one of them. Returns
        the signals that no earlier run had reached."""
        plan = without_walkthroughs(plan)  # These scripted tests follow the run, and do not influence it.
        file = self.write("kept", plan).name
        self.plans[file] = plan
        reached = signals_of(outcome)
        new = [name for name in reached if name not in self.signals]
        for name, note in reached.items():
            signal = self.signals.setdefault(name, Signal(note=note, file=file, steps=outcome.steps))
            signal.runs += 1
            if outcome.steps < signal.steps:
                signal.file = file
                signal.steps = outcome.steps
        self._save()
        return new

    def variant(self, rng: Random) -> Plan:
        """Draw a signal, with a strong preference for rare ones, and return a variant of its plan."""
        signals = list(self.signals.values())
        (signal,) = rng.choices(signals, [(signal.runs + signal.variants) ** -3 for signal in signals])
        signal.variants += 1
        return varied(self.plans[signal.file], signal.note, rng)

    def write(self, prefix: str, plan: Plan) -> Path:
        """Write a plan to a file of the folder that is named after its content."""
        text = to_json(plan)
        path = self.folder / f"{prefix}-{blake2b(text.encode(), digest_size=6).hexdigest()}.json"
        path.write_text(text, "utf-8")
        return path

    def _save(self) -> None:
        """Replace the index, and then delete the plans that it no longer names."""
        partial = self.folder / f"{INDEX}.partial"
        stored = {name: attrs.asdict(signal) for name, signal in self.signals.items()}
        partial.write_text(json.dumps(stored, indent=1), "utf-8")
        partial.replace(self.folder / INDEX)
        for file in self.plans.keys() - {signal.file for signal in self.signals.values()}:
            del self.plans[file]
            (self.folder / file).unlink(missing_ok=True)
