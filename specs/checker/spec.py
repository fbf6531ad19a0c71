"""This module is the interface to one specification and its configuration: its states, the steps that it allows, and
the reason why a step is not allowed.

    spec = Spec.load(Path("specs/LogStorage.tla"))
    s, = spec.initial()
    t = spec.state(s, phase="closing")
    spec.allows("Stop", (), s, t)          # None, or the first false conjunct with its values
    spec.holds("WatermarksOrdered", t)     # likewise for an invariant
    spec.run_labels(s, [("Stop", ()), ("DiskError", ())])

Invariant: a state is an immutable tuple with one TLA+ value for each variable, in the order of `variables`.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from odradek.specs.checker.config import Config, read_config
from odradek.specs.checker.formulas import Formula
from odradek.specs.checker.refusal import Explainer, Refusal
from odradek.specs.tla import syntax as tla
from odradek.specs.tla.facts import ACTION
from odradek.specs.tla.parse import parse_file
from odradek.specs.tla.program import PYTHON_ERRORS, Mark, Program
from odradek.specs.tla.runtime import described
from odradek.specs.tla.scope import Modules, Operator, Scope, Substituted, Variable
from odradek.specs.tla.step import Steps
from odradek.specs.tla.syntax import Expr, Module, SpecError
from odradek.specs.tla.values import READY, UNSET, EvalError, Value, boolean, from_python

type State = tuple[Value, ...]
type Label = tuple[str, Sequence[Value]]
"""A label names the TLA+ action that a step takes, and its arguments: ("Fetch", ("f", "l", 2))."""


class Spec:
    """A `Spec` is a compiled specification with its configuration. Its coverage counts accumulate from the time it is
    loaded."""

    def __init__(self, module: Module, directories: tuple[Path, ...], config: Config) -> None:
        self.config = config
        self.modules = Modules(module, directories, config.constants)
        self.variables = tuple(self.modules.variables)
        self.index = {name: i for i, name in enumerate(self.variables)}
        self.program = Program(self.modules)
        self.steps = Steps(self.program)
        self.explainer = Explainer(self.program)
        self.checks: dict[str, Callable[..., Any]] = {}
        self.operators: dict[str, Operator] = {}
        self.generators: dict[str | None, tuple[Operator, Callable[..., Any]]] = {}
        self.marks: dict[str, int] = {}
        self.init, self.next = self.behaviour()

    @classmethod
    def load(cls, path: Path, config: Path | Config | None = None, constants: Mapping[str, Any] | None = None) -> Spec:
        """The module in a file, configured by the .cfg beside it unless another is given.

        `constants` replaces values of the configuration; plain Python values will do.  Raises SpecError.
        """
        configuration: Config
        if isinstance(config, Config):
            configuration = config
        elif config is not None or path.with_suffix(".cfg").exists():
            configuration = read_config(config if isinstance(config, Path) else path.with_suffix(".cfg"))
        else:
            configuration = Config()
        configuration.constants |= {name: from_python(value) for name, value in (constants or {}).items()}
        return cls(parse_file(path), (path.parent,), configuration)

    # -- what the configuration names

    def behaviour(self) -> tuple[Operator | None, Operator | None]:
        """Return the initial predicate and the next-state action. They come from the configuration's INIT and NEXT, or
        from the conjuncts of its SPECIFICATION. Conditions of fairness are left out, since they exclude no state."""
        if self.config.specification is None:
            return self.optional(self.config.init or "Init"), self.optional(self.config.next or "Next")
        operator = self.operator(self.config.specification)
        parts = list(self.formula(self.config.specification).conjuncts())
        initial = [part for part in parts if not part.is_temporal()]
        steps = [part.step for part in parts if part.step is not None]
        has_invariant = any(part.always is not None and not part.always.is_temporal() for part in parts)
        if len({part.scope for part in initial}) != 1 or len(steps) != 1 or has_invariant:
            raise SpecError(operator.definition.at, f"{operator.label} must have the form Init /\\ [][Next]_vars")
        init = initial[0]
        if len(initial) > 1:
            init = init.part(tla.Junction(at=init.node.at, op="and", items=tuple(part.node for part in initial)))
        return init.as_operator("Init"), steps[0][0].as_operator("Next")

    def formula(self, name: str) -> Formula:
        """Return the body of the definition with that name."""
        return Formula.of(self.modules, self.operator(name))

    def named(self, node: Expr, name: str) -> Operator:
        """Returns the operator that an expression of the root module names. Any other expression is wrapped in a new
        operator called `name`."""
        return Formula(self.modules, self.modules.root, node).as_operator(name)

    def operator(self, name: str) -> Operator:
        """The definition with that name; `Inst!Op` reaches into an instance."""
        if name in self.operators:
            return self.operators[name]
        *path, last = name.split("!")
        position = self.modules.root.module.at
        _, entity = self.modules.resolve(self.modules.root, tuple(path), last, position)
        if not isinstance(entity, Operator):
            raise SpecError(position, f"{name} is not a definition of the module {self.modules.root.name}")
        self.operators[name] = entity
        return entity

    def optional(self, name: str) -> Operator | None:
        entity = self.modules.root.names.get(name)
        return entity if isinstance(entity, Operator) else None

    # -- states

    def state(self, base: State | None = None, /, **values: Any) -> State:
        """A state from values by name; those not named are as in `base`.  Plain Python values will do."""
        unknown = values.keys() - self.index.keys()
        if unknown:
            raise ValueError(f"the module {self.modules.root.name} has no variable {', '.join(sorted(unknown))}")
        if base is None:
            missing = [name for name in self.variables if name not in values]
            if missing:
                raise ValueError(f"no value for {', '.join(missing)}")
            return tuple([from_python(values[name]) for name in self.variables])
        changed = list(base)
        for name, value in values.items():
            changed[self.index[name]] = from_python(value)
        return tuple(changed)

    def as_dict(self, state: State) -> dict[str, Value]:
        return dict(zip(self.variables, state, strict=True))

    # -- stepping

    def initial(self) -> list[State]:
        if self.init is None:
            raise SpecError(self.modules.root.module.at, "no Init: the configuration must name one")
        generator: Callable[..., Any] = self.steps.generator(self.init, first=True)
        try:
            return list(generator(None))
        except PYTHON_ERRORS as error:
            raise self.explained(error, self.init) from error

    def successors(self, state: State, action: str | None = None, args: Sequence[Any] = ()) -> list[State]:
        """Return the next states of `state`, each as often as the action allows it. Without `action`, the whole Next is
        used."""
        operator, generator = self.generators.get(action) or self.generator(action)
        for arg in args:
            if type(arg) not in READY:
                args = [*map(from_python, args)]
                break
        try:
            return [*generator(state, *args)]
        except PYTHON_ERRORS as error:
            raise self.explained(error, operator) from error

    def generator(self, action: str | None) -> tuple[Operator, Callable[..., Any]]:
        operator = self.next if action is None else self.operator(action)
        if operator is None:
            raise SpecError(self.modules.root.module.at, "no Next: the configuration must name one")
        self.generators[action] = operator, self.steps.generator(operator)
        return self.generators[action]

    def explained(self, error: Exception, operator: Operator) -> EvalError:
        if isinstance(error, EvalError):
            error.add_note(f"while evaluating {operator.label} ({operator.definition.at})")
            return error
        return described(error, f"{operator.label} ({operator.definition.at})")

    def run_labels(self, state: State, labels: Iterable[Label]) -> list[State]:
        """Return each distinct state that can result from taking the labelled actions in order, beginning in
        `state`."""
        return self.run_labels_from([state], labels)

    def run_labels_from(self, states: Sequence[State], labels: Iterable[Label]) -> list[State]:
        reached = list(states)
        for action, args in labels:
            next_states = [after for before in reached for after in self.successors(before, action, args)]
            reached = list(dict.fromkeys(next_states))
        return reached

    def refuses(self, action: str, args: Sequence[Value], s: State) -> Refusal:
        """Explain why the action has no next state at all: return its first false conjunct that mentions no next
        state."""
        return self.explainer.why(self.operator(action), args, s, (UNSET,) * len(self.variables))

    # -- judging

    def check(self, name: str) -> Callable[..., Any]:
        """Return the compiled function of an operator. It takes a state, the next state, and the operator's
        arguments."""
        if name not in self.checks:
            self.checks[name] = self.program.callable(self.operator(name))
        return self.checks[name]

    def allows(self, action: str, args: Sequence[Value], s: State, t: State) -> Refusal | None:
        """Return None if `action(*args)` is true of the step from `s` to `t`, and otherwise the reason why it is not.

        The arguments must be TLA+ values already (see `from_python`). An action property, which takes no arguments, may
        be checked too.
        """
        function = self.checks.get(action) or self.check(action)
        try:
            if function(s, t, *args):
                self.program.hits[self.marks[action] if action in self.marks else self.mark(action)] += 1
                return None
        except PYTHON_ERRORS as error:
            return self.explainer.failure(error, self.operator(action), args, s, t)
        return self.explainer.why(self.operator(action), args, s, t)

    def mark(self, action: str) -> int:
        self.marks[action] = mark = self.program.mark_action(self.operator(action))
        return mark

    def holds(self, invariant: str, s: State) -> Refusal | None:
        """Return None if the state predicate is true of `s`, and otherwise the reason why it is not."""
        function = self.checks.get(invariant) or self.check(invariant)
        try:
            if function(s, None):
                return None
        except PYTHON_ERRORS as error:
            return self.explainer.failure(error, self.operator(invariant), (), s, None)
        return self.explainer.why(self.operator(invariant), (), s, None)

    def evaluate(self, name: str, s: State | None = None, t: State | None = None, args: Sequence[Any] = ()) -> Value:
        """Evaluate the operator `name` with these arguments, in the current state `s` and the next state `t`."""
        operator = self.operator(name)
        values = [from_python(arg) for arg in args]
        try:
            result = self.program.callable(operator)(s, t, *values)
        except PYTHON_ERRORS as error:
            raise self.explained(error, operator) from error
        return boolean(result) if result.__class__ is bool else result

    def level(self, name: str) -> int:
        """Returns the level of an operator: 0 for a constant, 1 if it depends on a state, and 2 if it depends on a
        step."""
        return self.program.facts.operator_level(self.operator(name))

    def reads(self, name: str) -> tuple[int, ...]:
        """Indices of the variables that the value of a definition may depend on."""
        return self.variables_of(self.operator(name))

    def variables_of(self, operator: Operator) -> tuple[int, ...]:
        indices: dict[int, None] = {}
        self.read_in(operator.definition, operator.home, indices, set())
        return tuple(sorted(indices))

    def read_in(
        self, definition: tla.Definition, scope: Scope, found: dict[int, None], seen: set[tuple[tla.Definition, Scope]]
    ) -> None:
        if (definition, scope) in seen:
            return
        seen.add((definition, scope))
        nodes = [definition.body, *[bound.set for bound in definition.bounds]]
        while nodes:
            node = nodes.pop()
            nodes += [part.expr for part in tla.parts(node)]
            if isinstance(node, tla.Builtin | tla.Operator) and node.op in scope.names:
                node = tla.Name(at=node.at, name=node.op)  # The module defines this symbol itself.
            if not isinstance(node, tla.Name):
                continue
            try:
                _, entity = self.modules.resolve(scope, node.path, node.name, node.at)
            except SpecError:
                continue  # a name bound by the expression itself
            if isinstance(entity, Operator):
                self.read_in(entity.definition, entity.home, found, seen)
            elif isinstance(entity, Variable):
                found[entity.index] = None
            elif isinstance(entity, Substituted):
                found.update(dict.fromkeys(range(len(self.variables))))

    # -- properties

    def action_properties(self) -> tuple[list[Property], list[str]]:
        """Returns the parts of PROPERTIES that can be checked on one or two states, and the names of the properties
        that only TLC can check."""
        checkable: list[Property] = []
        unchecked: list[str] = []
        for name in self.config.properties:
            for part in self.formula(name).conjuncts():
                if part.step is not None:
                    action = part.step[0].as_operator(name)
                    checkable.append(Property(name, part.step_or_stutter(name), "step", action))
                elif part.always is not None and not part.always.is_temporal():
                    checkable.append(Property(name, part.always.as_operator(name), "always"))
                elif not part.is_temporal():
                    checkable.append(Property(name, part.as_operator(name), "first"))
                elif name not in unchecked:
                    unchecked.append(name)
        return checkable, unchecked

    def failed_assumptions(self) -> list[Refusal]:
        """The ASSUMEs of the module and of what it extends that are not true of the configuration's constants."""
        failures: list[Refusal] = []
        for scope, expr in self.modules.assumptions:
            operator = Operator(scope, tla.Definition(name="ASSUME", at=expr.at, body=expr), "ASSUME")
            try:
                if self.program.callable(operator)(None, None):
                    continue
            except PYTHON_ERRORS as error:
                failures.append(self.explainer.failure(error, operator, (), None, None))
                continue
            failures.append(self.explainer.why(operator, (), None, None))
        return failures

    # -- coverage

    def coverage(self) -> list[tuple[Mark, int]]:
        """Return each action and each disjunct of an action, with how often it was true since the specification was
        loaded."""
        return list(zip(self.program.marks, self.program.hits, strict=True))

    def actions(self) -> list[Operator]:
        """Return the definitions that Next is made of: those at level ACTION that it reaches, without Next itself."""
        reached: dict[Operator, None] = {}
        if self.next is not None:
            self.reach(self.next, reached)
        return [action for action in reached if action is not self.next]

    def reach(self, operator: Operator, found: dict[Operator, None]) -> None:
        if operator in found or self.program.facts.operator_level(operator) != ACTION:
            return
        found[operator] = None
        self.reach_in(operator.definition.body, operator.home, found)

    def reach_in(self, node: Expr, scope: Scope, found: dict[Operator, None]) -> None:
        if isinstance(node, tla.Name):
            try:
                _, entity = self.modules.resolve(scope, node.path, node.name, node.at)
            except SpecError:
                entity = None  # a name bound by the expression itself
            if isinstance(entity, Operator):
                self.reach(entity, found)
        for part in tla.parts(node):
            self.reach_in(part.expr, scope, found)


class Property:
    """This is one conjunct of a PROPERTY. The kind "step" is checked on pairs of states, "always" on every state, and
    "first" on initial states."""

    __slots__ = ("action", "kind", "name", "operator")

    def __init__(self, name: str, operator: Operator, kind: str, action: Operator | None = None) -> None:
        self.name, self.operator, self.kind = name, operator, kind
        self.action = action
        """The action A of a property [][A]_v, which has the kind "step"."""
