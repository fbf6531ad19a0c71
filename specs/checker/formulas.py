"""This module splits the temporal formulas that a configuration names, such as `Init /\\ [][Next]_vars`, into their
conjuncts.

A formula may name a formula of a module that was imported with INSTANCE, as in `Refines == High!Spec`. The names in
`Spec` then mean the definitions of that module, although the root module usually has the same names.

Invariant: each conjunct keeps the scope in which it was written.
"""

from collections.abc import Iterator
from typing import NamedTuple

from odradek.specs.tla import syntax as tla
from odradek.specs.tla.scope import Modules, Operator, Scope
from odradek.specs.tla.syntax import Expr, SpecError


class Formula(NamedTuple):
    """An expression, and the scope that gives its names their meaning."""

    modules: Modules
    scope: Scope
    node: Expr

    @classmethod
    def of(cls, modules: Modules, operator: Operator) -> Formula:
        """Return the body of a definition, in the scope in which it was defined (its `home`)."""
        return cls(modules, operator.home, operator.definition.body)

    def part(self, node: Expr) -> Formula:
        """Return another expression in the same scope."""
        return self._replace(node=node)

    @property
    def definition(self) -> Operator | None:
        """The definition that this expression names, if it is the name of one."""
        node = self.node
        if not isinstance(node, tla.Name):
            return None
        try:
            _, entity = self.modules.resolve(self.scope, node.path, node.name, node.at)
        except SpecError:
            return None  # The name is bound by an enclosing expression, or else its compilation will report it.
        return entity if isinstance(entity, Operator) else None

    def as_operator(self, name: str) -> Operator:
        """Return the definition without parameters that this expression names, or else a new one called `name`."""
        definition = self.definition
        if definition is not None and not definition.params:
            return definition
        return Operator(self.scope, tla.Definition(name=name, at=self.node.at, body=self.node), name)

    def is_temporal(self, visited: set[Operator] | None = None) -> bool:
        """Whether the expression has a temporal operator, itself or in a definition that it uses. The definitions in
        `visited` have been searched already."""
        visited = set() if visited is None else visited
        if isinstance(self.node, tla.Temporal):
            return True
        definition = self.definition
        if definition is not None and definition not in visited:
            visited.add(definition)
            if Formula.of(self.modules, definition).is_temporal(visited):
                return True
        return any(self.part(part.expr).is_temporal(visited) for part in tla.parts(self.node))

    def conjuncts(self) -> Iterator[Formula]:
        """Yield the conjuncts. The name of a temporal formula without parameters is replaced by its conjuncts."""
        definition = self.definition
        if isinstance(self.node, tla.Junction) and self.node.is_and:
            for item in self.node.items:
                yield from self.part(item).conjuncts()
        elif definition is not None and not definition.params and self.is_temporal():
            yield from Formula.of(self.modules, definition).conjuncts()
        else:
            yield self

    @property
    def always(self) -> Formula | None:
        """F, if this formula is []F."""
        node = self.node
        return self.part(node.args[0]) if isinstance(node, tla.Temporal) and node.op == "always" else None

    @property
    def step(self) -> tuple[Formula, Formula] | None:
        """The action A and the subscript v, if this formula is [][A]_v."""
        inner = self.always
        if inner is None or not isinstance(inner.node, tla.Temporal) or inner.node.op != "box step":
            return None
        return self.part(inner.node.args[0]), self.part(inner.node.args[1])

    def step_or_stutter(self, name: str) -> Operator:
        """Return a definition called `name` of the action [A]_v, for a formula [][A]_v. It is built as
        `~UNCHANGED v => A`, which is equivalent, and evaluates A only if v changes."""
        assert self.step is not None
        action, subscript = self.step
        at = self.node.at
        still = tla.Builtin(at=at, op="unchanged", args=(subscript.node,))
        moved = tla.Builtin(at=at, op="lnot", args=(still,))
        return self.part(tla.Builtin(at=at, op="implies", args=(moved, action.node))).as_operator(name)
