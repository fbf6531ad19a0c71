"""This module loads TLA+ modules and resolves their names.

It implements EXTENDS, INSTANCE and LOCAL, and binds constants to the values of the configuration. It evaluates nothing.

Invariant: a name has one meaning in a module, and an undefined name is rejected with its position.
"""

from collections.abc import Mapping
from pathlib import Path

from attrs import define, field, frozen

from odradek.specs.tla import library
from odradek.specs.tla.parse import parse_file
from odradek.specs.tla.syntax import Definition, Expr, Instance, Module, Param, SourceRange, SpecError
from odradek.specs.tla.values import Value


@frozen(eq=False)
class Constant:
    """A constant of the root module, or a definition whose value the configuration replaced."""

    name: str
    value: Value


@frozen(eq=False)
class Variable:
    """A state variable has its name, and its index in the tuple that represents a state."""

    name: str
    index: int


@frozen(eq=False)
class Operator:
    """An operator is a definition together with the scope of the module in which it was written."""

    home: Scope
    definition: Definition
    label: str
    """The name for messages, with the prefix of its instance, as in `Inst!Op`."""

    @property
    def params(self) -> tuple[Param, ...]:
        return self.definition.params


@frozen(eq=False)
class Standard:
    """An operator of a standard module."""

    name: str
    entry: library.Entry


@frozen(eq=False)
class Substituted:
    """A constant or variable of an instance stands for an expression of the instantiating module."""

    home: Scope
    expr: Expr


@define(eq=False)
class Inner:
    """This is a named instance, as in `Inst == INSTANCE M`. Its module is loaded when it is first used."""

    home: Scope
    instance: Instance
    scope: Scope | None = None


type Entity = Constant | Variable | Operator | Standard | Substituted | Inner


@define(eq=False)
class Scope:
    """A scope holds the names of one module, or of one instance of a module."""

    name: str
    prefix: str
    module: Module
    names: dict[str, Entity] = field(factory=dict)
    hidden: set[str] = field(factory=set)
    """LOCAL names: not passed on by EXTENDS or INSTANCE."""


@frozen
class Override:
    """This is the replacement of a name by another definition, written `Name <- Other` in a configuration."""

    other: str


@define(eq=False)
class Family:
    """A family is a set of modules that are loaded together: the root module or an instance, with all modules that it
    extends."""

    prefix: str
    given: dict[str, Entity] | None = None
    """What stands for each constant and variable of an instance. It is None for the root module."""
    scopes: dict[str, Scope] = field(factory=dict)


class Modules:
    """This class loads a root module and all modules that it needs, and resolves names.

    `constants` gives every constant of the root module a value or an `Override`. As in TLC, it may also replace a
    definition that has no parameters. Directories are searched in order, beginning with the directory of the root
    module.
    """

    def __init__(
        self,
        root: Module,
        directories: tuple[Path, ...],
        constants: Mapping[str, Value | Override],
        replaced: Mapping[str, Module] | None = None,
    ) -> None:
        self.directories = directories
        self.constants = constants
        self.variables: list[str] = []
        self.parsed: dict[str, Module] = {**(replaced or {}), root.name: root}
        self.assumptions: list[tuple[Scope, Expr]] = []
        self.family = Family("")
        self.root = self.load(root, self.family)
        self.override()

    # -- files

    def find(self, name: str, at: SourceRange) -> Module:
        if name not in self.parsed:
            paths = [directory / f"{name}.tla" for directory in self.directories]
            path = next((path for path in paths if path.exists()), None)
            if path is None:
                raise SpecError(at, f"there is no module {name}: looked for {', '.join(map(str, paths)) or 'no file'}")
            self.parsed[name] = parse_file(path)
        return self.parsed[name]

    def standard(self, name: str) -> dict[str, library.Entry] | None:
        if name in self.parsed or any((directory / f"{name}.tla").exists() for directory in self.directories):
            return None
        return library.MODULES.get(name)

    # -- one module

    def load(self, module: Module, family: Family) -> Scope:
        """The scope of a module: what it extends, then what it declares and defines itself."""
        known = family.scopes.get(module.name)
        if known is not None:
            return known
        scope = family.scopes[module.name] = Scope(module.name, family.prefix, module)
        for name, at in module.extends:
            entries = self.standard(name)
            if entries is not None:
                scope.names.update({key: Standard(key, entry) for key, entry in entries.items()})
            else:
                self.extend(scope, self.load(self.find(name, at), family), at)
        self.declare(scope, module, family)
        for instance in module.instances:
            self.instantiate(scope, instance)
        for definition in module.definitions:
            self.define(scope, definition)
        if family.given is None:
            self.assumptions += [(scope, expr) for expr in module.assumptions]
        return scope

    def extend(self, scope: Scope, extended: Scope, at: SourceRange) -> None:
        for name, entity in extended.names.items():
            if name in extended.hidden:
                continue
            known = scope.names.get(name)
            if isinstance(known, Operator) and isinstance(entity, Operator) and known is not entity:
                raise SpecError(at, f"{name} is defined twice: {known.definition.at} and {entity.definition.at}")
            scope.names[name] = entity

    def declare(self, scope: Scope, module: Module, family: Family) -> None:
        for param in module.constants:
            if family.given is not None:
                scope.names[param.name] = family.given[param.name]
            else:
                scope.names[param.name] = self.constant(param, module)
        for name, _ in module.variables:
            if family.given is not None:
                scope.names[name] = family.given[name]
                continue
            if name not in self.variables:
                self.variables.append(name)
            scope.names[name] = Variable(name, self.variables.index(name))

    def constant(self, param: Param, module: Module) -> Entity:
        if param.name not in self.constants:
            what = f"the constant {param.name} has no value: give it one in the configuration"
            raise SpecError(module.at, what)
        return Constant(param.name, self.constants[param.name])

    def define(self, scope: Scope, definition: Definition) -> None:
        known = scope.names.get(definition.name)
        if isinstance(known, Operator):
            raise SpecError(definition.at, f"{definition.name} is defined twice; first at {known.definition.at}")
        if isinstance(known, Constant | Variable):
            raise SpecError(definition.at, f"{definition.name} is already declared")
        scope.names[definition.name] = Operator(scope, definition, scope.prefix + definition.name)
        if definition.local:
            scope.hidden.add(definition.name)

    # -- instances

    def instantiate(self, scope: Scope, instance: Instance) -> None:
        if instance.name is not None:
            scope.names[instance.name] = Inner(scope, instance)
            return
        entries = self.standard(instance.module)
        if entries is not None:
            scope.names.update({key: Standard(key, entry) for key, entry in entries.items()})
            return
        inner = self.instance_scope(scope, instance, scope.prefix)
        for name, entity in inner.names.items():
            if name not in inner.hidden and not isinstance(entity, Substituted):
                scope.names.setdefault(name, entity)

    def instance_scope(self, outer: Scope, instance: Instance, prefix: str) -> Scope:
        module = self.find(instance.module, instance.at)
        substituted = dict(instance.substitutions)
        given: dict[str, Entity] = {}
        for name, at in self.parameters(module):
            if name in substituted:
                given[name] = Substituted(outer, substituted[name])
            elif name in outer.names:
                given[name] = outer.names[name]
            else:
                what = f"INSTANCE {instance.module} says nothing of its {name} ({at}), and there is none here"
                raise SpecError(instance.at, what)
        return self.load(module, Family(prefix, given))

    def parameters(self, module: Module) -> list[tuple[str, SourceRange]]:
        """Constants and variables of a module, those of the modules it extends included."""
        inherited: list[tuple[str, SourceRange]] = []
        for name, at in module.extends:
            if self.standard(name) is None:
                inherited += self.parameters(self.find(name, at))
        return [*inherited, *[(param.name, module.at) for param in module.constants], *module.variables]

    def inside(self, inner: Inner) -> Scope:
        if inner.scope is None:
            name = inner.instance.name or ""
            inner.scope = self.instance_scope(inner.home, inner.instance, f"{inner.home.prefix}{name}!")
        return inner.scope

    # -- names

    def override(self) -> None:
        """Replaces the definitions that the configuration overrides with a value or another definition, in every scope
        of the root's family that sees them."""
        for name, value in self.constants.items():
            known = self.root.names.get(name)
            if known is None:
                raise SpecError(self.root.name, f"the configuration names {name}, which the module does not have")
            entity: Entity = Constant(name, value)
            if isinstance(value, Override):
                entity = self.root.names.get(value.other, entity)
                if not isinstance(entity, Operator | Standard | Constant) or entity is known:
                    raise SpecError(self.root.name, f"{name} <- {value.other}: no such definition")
            for scope in self.family.scopes.values():
                if scope.names.get(name) is known:
                    scope.names[name] = entity

    def resolve(self, scope: Scope, path: tuple[str, ...], name: str, at: SourceRange) -> tuple[Scope, Entity]:
        """Returns the scope in which a name was found, and the entity that it refers to. Raises SpecError if the name
        is undefined."""
        for step in path:
            inner = scope.names.get(step)
            if isinstance(inner, Inner):
                scope = self.inside(inner)
            else:
                raise SpecError(at, f"{step}! is not an instance of a module")
        entity = scope.names.get(name)
        if entity is None and name in library.LANGUAGE:
            entity = Standard(name, library.LANGUAGE[name])
        if entity is None:
            module = library.module_of(name)
            hint = f"; the module {module} defines it: extend that" if module else ""
            raise SpecError(at, f"unknown: {name}{hint}")
        return scope, entity
