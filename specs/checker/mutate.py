"""This module tests a specification by mutation: it deletes each guard of an action in turn, and searches for a
violation.

A guard whose deletion violates nothing is either a mistake or a defence in depth. The latter is marked by the comment
`\\* defensive` at the end of its line; it is reported, but does not count against the module. Conjuncts that
mention only constants are switches of the configuration, and are not deleted.

A guard with a disjunct such as `Bug = "R4"` is already disabled by the configuration that sets `Bug` to that value,
which names the expected violation. That search is not repeated here.

Invariant: a guard is reported as needed only together with the violation that its deletion produced. A search that
ended at its limit is reported as such.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from attrs import evolve, frozen

from odradek.specs.checker import bfs
from odradek.specs.checker.config import Config, read_config, variants
from odradek.specs.checker.refusal import Frame
from odradek.specs.checker.spec import Spec
from odradek.specs.tla import syntax as tla
from odradek.specs.tla.context import Context, Local, Replaced
from odradek.specs.tla.facts import ACTION, CONSTANT, names_used
from odradek.specs.tla.parse import parse_file
from odradek.specs.tla.scope import Operator
from odradek.specs.tla.syntax import Expr, Module, SourceRange, SpecError, without

PLANTED = re.compile(r'Bug = "(\w+)"')

CHOOSERS = (tla.Name, tla.Junction, tla.Quantified, tla.If, tla.Let, tla.Case)


@frozen(eq=False)
class Guard:
    """A conjunct of an action that only tests a condition, and assigns no variable."""

    operator: Operator
    item: Expr
    text: str
    defensive: bool

    @property
    def at(self) -> SourceRange:
        return self.item.at


@frozen
class Outcome:
    """An outcome is the result of deleting one guard."""

    guard: Guard
    found: str | None
    """The name of what is violated without the guard, or None if no violation was found."""
    states: int = 0
    """The number of states in the counterexample."""
    config: str = ""
    """The configuration in which the violation occurs."""
    unchanged: bool = False
    """The deletion made no difference: the same states, in every configuration."""
    unfinished: tuple[str, ...] = ()
    """The configurations whose search ended at the limit of states."""

    @property
    def counts_against(self) -> bool:
        return self.found is None and not self.guard.defensive

    def __str__(self) -> str:
        guard = self.guard
        location = f"{Path(guard.at.file).name}:{guard.at.line}"
        after = f"in {self.states} states" if self.states else "as planted"
        name = f"{location} {guard.operator.label}: {guard.text}"
        if self.found is not None:
            note = "  (listed as defensive, and is not)" if guard.defensive else ""
            return f"needed     {name}  ->  {self.found} {after} ({self.config}){note}"
        why = "changes nothing" if self.unchanged else "no counterexample"
        why += f"; not searched to the end: {', '.join(self.unfinished)}" if self.unfinished else ""
        return f"{'defensive ' if guard.defensive else 'SURVIVES  '} {name}  ->  {why}"


def guards(spec: Spec) -> list[Guard]:
    """The guards of the actions that Next reaches, in the order of the file."""
    by_conjunct: dict[Expr, Guard] = {}
    for operator in spec.actions():
        cx = with_locals(Context(operator.home, {}, None, None), [p.name for p in operator.params])
        frame = Frame(cx, {}, operator.label)
        for item in tests(spec, operator.definition.body, cx):
            lines = range(item.at.line, item.at.end_line + 1)
            listed = any(n in operator.home.module.defensive for n in lines)
            by_conjunct[item] = Guard(operator, item, spec.explainer.text(item, frame), listed)
    return sorted(by_conjunct.values(), key=lambda guard: (guard.at.file, guard.at.line, guard.at.column))


def tests(spec: Spec, node: Expr, cx: Context) -> Iterator[Expr]:
    """Yield the guards of an expression: the conjuncts that give no variable a value. The search stops where an action
    is called by name."""
    match node:
        case tla.Junction(items=items) if node.is_and:
            for item in items:
                level = spec.program.facts.level(item, cx)
                if level == ACTION and isinstance(item, CHOOSERS):
                    yield from tests(spec, item, cx)
                elif not assigns(item) and (level != CONSTANT or spec.program.facts.uses_locals(item, cx)):
                    yield item
        case tla.Junction(items=items):
            for item in items:
                yield from tests(spec, item, cx)
        case tla.Quantified(every=False, body=body, bounds=bounds):
            yield from tests(
                spec, body, with_locals(cx, [name for definition in bounds for name in definition.names()])
            )
        case tla.Let(body=body, definitions=definitions):
            for bound in definitions:
                simple = not bound.bounds and not names_used(bound.body, bound.name)
                binding = Replaced(bound.body, cx, bound.params) if simple else Local(bound.name)
                cx = cx.bind({bound.name: binding})
            yield from tests(spec, body, cx)
        case tla.If(then=then, other=other):
            yield from tests(spec, then, cx)
            yield from tests(spec, other, cx)


def with_locals(cx: Context, names: Sequence[str]) -> Context:
    return cx.bind({name: Local(name) for name in names})


def assigns(item: Expr) -> bool:
    if isinstance(item, tla.Builtin):
        if item.op == "unchanged":
            return True
        target = item.args[0]
        return item.op in ("eq", "in") and isinstance(target, tla.Builtin) and target.op == "prime"
    return False


def leading_to(module: Module, target: str) -> Module:
    """Return the module without the disjuncts that do not lead to the action `target`."""
    reaching, before = {target}, 0
    while len(reaching) > before:
        before = len(reaching)
        reaching |= {definition.name for definition in module.definitions if mentions(definition.body, reaching)}
    definitions = [
        evolve(definition, body=narrowed(definition.body, reaching))
        if definition.name in reaching - {target}
        else definition
        for definition in module.definitions
    ]
    return evolve(module, definitions=tuple(definitions))


def mentions(node: Expr, names: Collection[str]) -> bool:
    if isinstance(node, tla.Name) and node.name in names:
        return True
    return any(mentions(part.expr, names) for part in tla.parts(node))


def narrowed(node: Expr, names: Collection[str]) -> Expr:
    """An expression without the disjuncts that mention none of these names."""
    match node:
        case tla.Junction(items=items) if node.is_and:
            return evolve(node, items=tuple([narrowed(item, names) for item in items]))
        case tla.Junction(items=items):
            left = tuple([narrowed(item, names) for item in items if mentions(item, names)])
            return evolve(node, items=left) if left else node
        case tla.Quantified(body=body) | tla.Let(body=body):
            return evolve(node, body=narrowed(body, names))
        case _:
            return node


def deleted(module: Module, guard: Guard) -> Module:
    name = guard.operator.definition.name
    definitions = [
        evolve(definition, body=without(definition.body, guard.item)) if definition.name == name else definition
        for definition in module.definitions
    ]
    return evolve(module, definitions=tuple(definitions))


class Mutation:
    """This class tests the guards of one module under several configurations.

    Deleting a guard can only add steps to a module, so the states of the original search need not be visited again. For
    each guard, the steps of its action are taken from every known state, and only new states are expanded.
    """

    def __init__(self, path: Path, configs: Sequence[Path], states_max: int) -> None:
        self.path, self.states_max = path, states_max
        self.module = parse_file(path)
        self.known: dict[Path, bfs.Checker] = {}
        for config in configs:
            checker = self.checker(self.module, config)
            counterexample = checker.run().found
            if counterexample is not None:
                raise SpecError(str(config), f"{counterexample.what} is violated as it is: repair that first")
            self.known[config] = checker
        first = next(iter(self.known.values())).spec
        self.guards = [guard for guard in guards(first) if guard.operator.home.name == self.module.name]

    def checker(self, module: Module, config: Path) -> bfs.Checker:
        return bfs.Checker(self.spec(module, config), self.states_max, None)

    def spec(self, module: Module, config: Path) -> Spec:
        return Spec(module, (self.path.parent,), without_bug(config))

    def planted(self, guard: Guard) -> Outcome | None:
        """Return the result of deleting a guard without a search, if a configuration with a planted bug already
        disables the guard and names the expected violation. Otherwise return None."""
        for bug in PLANTED.findall(guard.text):
            for path in variants(self.path):
                config = read_config(path)
                if config.constants.get("Bug") == bug and config.expect is not None:
                    return Outcome(guard, config.expect, config=path.name)
        return None

    def outcome(self, guard: Guard) -> Outcome:
        planted = self.planted(guard)
        if planted is not None:
            return planted
        module = deleted(self.module, guard)
        part = leading_to(module, guard.operator.definition.name)
        unchanged, unfinished = True, []
        for config, known in self.known.items():
            checker = self.checker(module, config)
            counterexample = checker.add(known, self.spec(part, config)).found
            if counterexample is not None:
                return Outcome(guard, counterexample.what, len(counterexample.path), config.name)
            unchanged = unchanged and len(checker.parents) == len(known.parents)
            unchanged = unchanged and len(checker.outside) == len(known.outside)
            if not (known.result.complete and checker.result.complete):
                unfinished.append(config.name)
        return Outcome(guard, None, unchanged=unchanged and not unfinished, unfinished=tuple(unfinished))


def without_bug(path: Path) -> Config:
    """Read a .cfg file, and switch off the deliberate bug that its constant `Bug` enables in the specification, if
    any."""
    config = read_config(path)
    if "Bug" in config.constants and config.expect is not None:
        config.constants["Bug"] = "none"
        config.expect = None
    return config


def configurations(path: Path) -> list[Path]:
    """Returns the .cfg files of a module that expect no violation other than that of a planted bug: X.cfg, then
    its variants. If several are equal without their bugs, only the first is returned."""
    distinct: dict[Path, Config] = {}
    for candidate in [path.with_suffix(".cfg"), *variants(path)]:
        if candidate.exists() and (config := without_bug(candidate)).expect is None and config not in distinct.values():
            distinct[candidate] = config
    return list(distinct)
