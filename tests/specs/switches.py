"""This module builds the configurations in which a module has all its switches on, or only two of them.

A *switch* is a constant that lets something happen: a boolean one, or a name that the module looks up in a set, as in
`"wipe" \\in Acts`. Switches are read from the module, so a new one is on without an entry here. So is every rule that
any configuration of the module names.

Some settings exclude each other. `EXCLUSIVE` lists those, and the module is searched with each combination of them.
"""

import itertools
import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any, NamedTuple

from odradek.specs.checker.config import config_with_all_rules, parse_config, read_config, variants
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.parse import parse, parse_file
from odradek.specs.tla.values import FALSE, TRUE, from_python
from tests.specs.searches import HOME

OR = " \\/ "
END_OF_MODULE = re.compile("^====", re.MULTILINE)
LOOKED_UP = re.compile(r'"(\w+)" \\(?:not)?in (\w+)')

NEXT = "NEXT"
"""In `EXCLUSIVE`, this stands for the next-state action. Otherwise those of all configurations are taken together."""


class Exclusive(NamedTuple):
    """Values of which a behaviour can have only one."""

    values: tuple[Any, ...]
    reason: str


DURABILITY = Exclusive((True, False), "A topic has either the durability `sync` or `replicated`.")
ELECTIONS = Exclusive((False, True), "With unclean elections, a partition never waits for an eligible replica.")

EXCLUSIVE: Mapping[str, Mapping[str, Exclusive]] = {
    "Controller": {"Sync": DURABILITY, "Unclean": ELECTIONS},
    "Elr": {"Sync": DURABILITY, "Unclean": ELECTIONS},
    "PartitionReplication": {"Sync": DURABILITY, "Unclean": ELECTIONS},
    "IdempotentProducer": {
        NEXT: Exclusive(("Next", "NextInTxns"), "A producer is either transactional or not."),
    },
    "LogStorage": {"Sync": DURABILITY},
    "Eras": {
        "Part": Exclusive(("history", "founding", "inventory", "process"), "Each part is a model of its own."),
    },
    "KRaftReconfig": {
        "convert": Exclusive((True, False), "The first voters are either fixed, or stand in the log."),
    },
    "ReplicationRefinement": {
        "Sync": Exclusive((True,), "The proof assumes that a disk keeps what a replica has confirmed."),
        "Unclean": Exclusive((False,), "The proof assumes clean elections."),
        **{name: Exclusive((False,), "The proof assumes clean elections.") for name in ("force", "recover")},
        "shorten": Exclusive((False,), "The proof assumes that damage is detected."),
        "tier": Exclusive((False,), "The proof has no bucket, from which a replica could skip records."),
    },
    "SharePartition": {
        "Letters": Exclusive((True, False), "A record at its limit becomes either a dead letter or archived."),
        "Backoff": Exclusive((True, False), "A released record is available either after a pause or at once."),
    },
    "TxnProtocol": {
        "Second": Exclusive((True,), "With version 1, late requests break atomicity (KAFKA-17754)."),
        "Careful": Exclusive((False,), "Only a producer of version 1 can be careful."),
    },
}
"""By module, and then by constant or by name in a set. A switch with one value contradicts an assumption of its
module."""

SIZES: Mapping[str, str] = {
    "Compaction": 'Keys = {"a", "b"} Producers = {1} MaxEnd = 4',
    "Controller": "Brokers = {b1, b2, b3} First = {b1, b2} Target = {b2, b3} MinIsr = 2 MaxLog = 8",
    "Elr": "Replicas = {r1, r2, r3} MinIsr = 2 MaxEpoch = 4 MaxRecords = 2 MaxCrashes = 1 MaxLosses = 1",
    "Erasure": "Brokers = {1, 2, 3} MaxLength = 2 MaxFaults = 3 MaxNumber = 2",
    "Gate": "Offsets = {0, 1} MaxRepairs = 2",
    "GroupClassic": "Ids = {1, 2} Instances = {11} MaxGen = 3 MaxTail = 2 MaxOffset = 2",
    "IdempotentProducer": "Pids = {1, 2} Sizes = {1, 2} MaxLen = 5 MaxEpoch = 1 MaxSent = 4",
    "KRaft": "Runners = {n1, n2, n3} MaxEpoch = 3 MaxLen = 3 MaxCrashes = 2",
    "KRaftReconfig": "Runners = {n1, n2, n3} MaxEpoch = 4 MaxLen = 5",
    "KRaftSnapshot": "Replicas = {n1, n2, n3} Runners = {n1, n2, n3} MaxEpoch = 3 MaxLen = 3",
    "LogStorage": 'Values = {"x", "y"} Sizes = {1, 2} Epochs = {0, 1} MaxEnd = 3 MaxSegments = 2',
    "Mirror": 'Keys = {"a"} MaxEnd = 3',
    "PartitionReplication": "Replicas = {r1, r2, r3} MinIsr = 2 "
    "MaxEpoch = 4 MaxRecords = 2 MaxCrashes = 2 MaxChanges = 6",
    "ReplicationRefinement": "Replicas = {r1, r2, r3} MinIsr = 2 "
    "MaxEpoch = 3 MaxRecords = 1 MaxCrashes = 2 MaxChanges = 5",
    "SharePartition": 'Members = {"a", "b"} Offsets = {0, 1} Epochs = {1, 2} Limit = 2',
    "Tiering": "Replicas = {1, 2} MaxEnd = 3 MaxEpoch = 2",
    "TxnOffsets": "MaxGen = 3 MaxEnd = 6",
    "TxnProtocol": "Parts = {q1, q2}",
}
"""Constants that replace those of the module's own configuration, so that the faults have room to combine."""

PAIR_SIZES: Mapping[str, str] = {
    "Controller": "Target = {b2} MinIsr = 2 MaxLog = 4",
    "KRaft": "Runners = {n3} MaxEpoch = 3 MaxLen = 2 MaxCrashes = 1",
    "PartitionReplication": "MinIsr = 2 MaxCrashes = 1",
    "ReplicationRefinement": "MinIsr = 2 MaxCrashes = 1",
}
"""The constants of a search with only two switches on. It stays as small as it can, so that it gets deep."""

PREREQUISITES = {"KRaft": ("log",), "KRaftSnapshot": ("elect",)}
"""Switches that are on beside each pair, because the other switches of their modules do little without them."""

INITIAL = {"PartitionReplication": "InitOrLater"}
"""Initial predicates that add reachable states which take many steps, such as one with an acknowledged record."""

PAIR_INITIAL = INITIAL | {"KRaft": "InitUnwritten"}
"""The initial predicates of a search with two switches. A search from KRaft's `Init` would end before a snapshot or a
shortened log is possible."""

NOT_SEARCHED = {
    "AbstractReplication": "It has no switches, and its proof covers all its behaviours.",
    "ElectionLiveness": "It has the steps of KRaft, and adds fairness.",
    "TransactionLiveness": "It has the steps of TxnProtocol, and adds fairness.",
}

MODULES = [
    path.stem
    for path in sorted(HOME.glob("*.cfg"))
    if not path.stem.endswith("Trace") and path.stem not in NOT_SEARCHED
]


def switches_of(module: str) -> dict[str, str | None]:
    """Return each switch with the set in which the module looks it up, or with None if it is a boolean constant."""
    constants = read_config(HOME / f"{module}.cfg").constants
    switches: dict[str, str | None] = {
        name: None for name, value in constants.items() if value is TRUE or value is FALSE
    }
    for text in _texts(module):
        switches |= {name: constant for name, constant in LOOKED_UP.findall(text) if constant in constants}
    return switches


def _texts(module: str) -> Iterator[str]:
    """Yield the text of a module, and of each one that it extends."""
    path = HOME / f"{module}.tla"
    if path.exists():
        yield path.read_text("utf-8")
        for name, _ in parse_file(path).extends:
            yield from _texts(name)


class Search(NamedTuple):
    """A module with one value of each of its `EXCLUSIVE` settings."""

    module: str
    chosen: Mapping[str, Any]

    def __str__(self) -> str:
        varied = [name for name in self.chosen if len(EXCLUSIVE[self.module][name].values) > 1]
        return "-".join([self.module, *[f"{name}={self.chosen[name]}" for name in varied]])

    @property
    def free_switches(self) -> list[str]:
        """The switches whose value is not chosen."""
        return [name for name in switches_of(self.module) if name not in self.chosen]

    @property
    def paired_switches(self) -> list[str]:
        return [name for name in self.free_switches if name not in PREREQUISITES.get(self.module, ())]

    def spec(self, **constants: Any) -> Spec:
        """Return the module with all free switches on."""
        return self._spec(self.free_switches, SIZES, INITIAL, constants)

    def small_spec(self, switched_on: Collection[str]) -> Spec:
        """Return the module at its smallest size, with only these free switches and its `PREREQUISITES` on."""
        return self._spec([*switched_on, *PREREQUISITES.get(self.module, ())], PAIR_SIZES, PAIR_INITIAL, {})

    def _spec(
        self,
        switched_on: Collection[str],
        sizes: Mapping[str, str],
        initial: Mapping[str, str],
        constants: Mapping[str, Any],
    ) -> Spec:
        path = HOME / f"{self.module}.tla"
        config = config_with_all_rules(path)
        config.witnesses = []
        config.symmetry = None
        config.constants |= parse_config(f"CONSTANTS {sizes.get(self.module, '')}").constants
        if self.module in initial:
            config.specification, config.init = None, initial[self.module]
        switches = switches_of(self.module)
        for name, value in ({name: name in switched_on for name in switches} | dict(self.chosen)).items():
            if name == NEXT:
                config.specification, config.next = None, value
            elif (constant := switches.get(name)) is None:
                config.constants[name] = from_python(value)
            else:
                config.constants[constant] = config.constants[constant] - {name} | ({name} if value else set())
        config.constants |= {name: from_python(value) for name, value in constants.items()}
        text = path.read_text("utf-8")
        further = sorted({read_config(variant).next or "Next" for variant in variants(path)} - {"Next"})
        if further and NEXT not in self.chosen:
            text = END_OF_MODULE.sub(lambda end: f"AllSteps == {OR.join(['Next', *further])}\n{end[0]}", text)
            config.specification, config.next = None, "AllSteps"
        return Spec(parse(text, str(path)), (HOME,), config)


def searches_of(module: str) -> list[Search]:
    exclusive = EXCLUSIVE.get(module, {})
    combinations = itertools.product(*[setting.values for setting in exclusive.values()])
    return [Search(module, dict(zip(exclusive, values, strict=True))) for values in combinations]


SEARCHES = [search for module in MODULES for search in searches_of(module)]
