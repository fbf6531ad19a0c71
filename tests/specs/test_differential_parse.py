"""Our trees against those of the package `tla`, another parser of the same language.

Both are brought to one form: nested tuples of operators, with lists of conjuncts as nested pairs of infix ones.  So the
two parsers must agree on every precedence, on where every list ends, and on what binds which names.
"""

from pathlib import Path

import pytest

from odradek import specs
from odradek.specs.tla import syntax as ours
from odradek.specs.tla.parse import parse_file

theirs = pytest.importorskip("tla")

HOME = Path(specs.__path__[0])
MODULES = [*sorted(HOME.glob("*.tla")), *sorted((Path(__file__).parent / "models").glob("*.tla"))]

SYMBOLS = {
    **{"+": "plus", "-": "minus", "*": "mul", "^": "pow", "%": "mod", "\\div": "div", "..": "dots_2", "-.": "negative"},
    **{"=": "eq", "#": "neq", "/=": "neq", "<": "lt", ">": "gt", "<=": "leq", ">=": "geq"},
    **{"\\leq": "leq", "\\geq": "geq", "=<": "leq"},
    **{"\\in": "in", "\\notin": "notin", "\\subseteq": "subseteq", "\\cup": "cup", "\\union": "cup", "\\cap": "cap"},
    **{"\\intersect": "cap", "\\": "setminus", "SUBSET": "powerset", "UNION": "union", "DOMAIN": "domain"},
    **{"~": "lnot", "\\lnot": "lnot", "=>": "implies", "<=>": "iff", "\\equiv": "equiv", "'": "prime"},
    **{"UNCHANGED": "unchanged", "\\o": "circ", "\\X": "times", ":>": "map_to", "@@": "compose", "[]": "always"},
    **{"<>": "eventually", "~>": "leads_to", "ENABLED": "enabled"},
}


def pairs(op, items):
    """A list as nested infix applications, to the left."""
    done = items[0]
    for item in items[1:]:
        done = (op, done, item)
    return done


# -- our trees


def bound_of(bound):
    names = [pattern if bound.tupled else pattern[0] for pattern in bound.patterns]
    return ("in", tuple(names), own(bound.set))


def own(node):
    match node:
        case ours.Number(value=value):
            return ("number", value)
        case ours.Text(value=value):
            return ("text", value)
        case ours.Truth(value=value):
            return ("truth", value)
        case ours.Name(name=name, args=args, path=path):
            return ("name", (*path, name), *map(own, args))
        case ours.Builtin(op=op, args=args):
            return (op, *map(own, args))
        case ours.Temporal(op="box step" | "angle step" | "fairness"):
            return ("temporal",)
        case ours.Temporal(op=op, args=args):
            return (op, *map(own, args))
        case ours.Junction(op=op, items=items):
            return pairs(op, list(map(own, items)))
        case ours.If(test=test, then=then, other=other):
            return ("if", own(test), own(then), own(other))
        case ours.Case(arms=arms, other=other):
            return ("case", *[(own(a), own(b)) for a, b in arms], own(other) if other is not None else None)
        case ours.Quantified(every=every, bounds=bounds, body=body):
            return ("all" if every else "some", *map(bound_of, bounds), own(body))
        case ours.Choose(bound=bound, body=body):
            return ("choose", bound_of(bound), own(body))
        case ours.SetLiteral(items=items):
            return ("set", *map(own, items))
        case ours.SetFilter(bound=bound, body=body):
            return ("filter", bound_of(bound), own(body))
        case ours.SetMap(body=body, bounds=bounds):
            return ("map", own(body), *map(bound_of, bounds))
        case ours.FunctionLiteral(bounds=bounds, body=body):
            return ("function", *map(bound_of, bounds), own(body))
        case _:
            return own_structure(node)


def own_structure(node):
    match node:
        case ours.FunctionSet(domain=domain, range=values):
            return ("functions", own(domain), own(values))
        case ours.RecordLiteral(fields=fields):
            return ("record", *[(name, own(value)) for name, value in fields])
        case ours.RecordSet(fields=fields):
            return ("records", *[(name, own(value)) for name, value in fields])
        case ours.TupleLiteral(items=items):
            return ("tuple", *map(own, items))
        case ours.Apply(function=function, arg=arg):
            return ("apply", own(function), own(arg))
        case ours.Field(record=record, name=name):
            return ("field", own(record), name)
        case ours.Except(function=function, updates=updates):
            return ("except", own(function), *[(*map(own, u.path), own(u.value)) for u in updates])
        case ours.Previous():
            return ("at",)
        case ours.Lambda(params=params, body=body):
            return ("lambda", params, own(body))
        case ours.Let(definitions=definitions, body=body):
            return (
                "let",
                tuple([definition.name for definition in definitions]),
                *[own(definition.body) for definition in definitions],
                own(body),
            )
    raise AssertionError(node)


# -- theirs


def kind(node):
    return type(node).__name__


def named(node):
    if isinstance(node, str):
        return node
    if kind(node) == "Tuple":
        return tuple([named(item) for item in node.items])
    return node.operator if kind(node) == "OperatorApplication" else node.name


def bounds_of(declarations):
    """`a, b \\in S` is there as two declarations of which the first has no set."""
    done, names = [], []
    for declaration in declarations:
        if kind(declaration) == "OperatorApplication" and declaration.operator == "\\in":
            names.append(named(declaration.arguments[0]))
            done.append(("in", tuple(names), other(declaration.arguments[1])))
            names = []
        else:
            names.append(named(declaration))
    assert not names
    return done


def junction(op, items):
    return pairs(op, [other(item) for item in items])


def infix(op, node):
    """The items of an infix junction, which associates to the left."""
    if kind(node) == "OperatorApplication" and node.operator == op:
        return [*infix(op, node.arguments[0]), *infix(op, node.arguments[1])]
    return [node]


def applied(node):
    op, args = node.operator, node.arguments
    if op in ("/\\", "\\land", "\\/", "\\lor"):
        return junction("and" if op in ("/\\", "\\land") else "or", infix(op, node))
    if kind(op) == "SubexpressionReference":
        return ("name", tuple([named(item) for item in op.items]), *map(other, args or ()))
    if op == "@":
        return ("at",)
    if op in SYMBOLS and args:
        symbol = "negative" if op == "-" and len(args) == 1 else SYMBOLS[op]
        return (symbol, *map(other, args))
    return ("name", (op,), *map(other, args or ()))


def single(args):
    inner = [other(arg) for arg in args]
    return inner[0] if len(inner) == 1 else ("tuple", *inner)


def step_of(item):
    """One step of an EXCEPT path: a field's name, or arguments in brackets."""
    return ("text", item) if isinstance(item, str) else single(item)


def other(node):
    if node == "@":
        return ("at",)
    if isinstance(node, str):
        return ("name", (node,))
    reader = THEIRS.get(kind(node))
    assert reader is not None, node
    return reader(node)


def field_of(one):
    """A field is there as a pair or as a node."""
    return (one.name, one.bound) if hasattr(one, "bound") else (one[0], one[1])


def cases(node):
    arms = [(other(case.predicate), other(case.expression)) for case in node.cases]
    return ("case", *arms, other(node.other) if node.other is not None else None)


def let(node):
    found = [definition for definition in node.definitions if kind(definition) != "RecursiveOperators"]
    bodies = [function_body(definition) for definition in found]
    return ("let", tuple([definition.name for definition in found]), *bodies, other(node.expression))


def function_body(definition):
    body = definition.definiens
    return other(body.value) if definition.function else other(body)


THEIRS = {
    "OperatorApplication": applied,
    "Parentheses": lambda node: other(node.expression),
    "IntegralNumeral": lambda node: ("number", int(node.value)),
    "StringLiteral": lambda node: ("text", node.value.strip('"')),
    "BooleanLiteral": lambda node: ("truth", str(node.value).upper() == "TRUE"),
    "If": lambda node: ("if", other(node.predicate), other(node.then), other(node.else_)),
    "Cases": cases,
    "Quantification": lambda node: (
        "all" if node.quantifier == "\\A" else "some",
        *bounds_of(node.declarations),
        other(node.predicate),
    ),
    "Choose": lambda node: ("choose", *bounds_of([node.declaration]), other(node.predicate)),
    "SetEnumeration": lambda node: ("set", *map(other, node.items or ())),
    "SetSlice": lambda node: ("filter", *bounds_of([node.declaration]), other(node.predicate)),
    "SetComprehension": lambda node: ("map", other(node.item), *bounds_of(node.declarations)),
    "Function": lambda node: ("function", *bounds_of(node.declaration), other(node.value)),
    "SetOfFunctions": lambda node: ("functions", other(node.domain), other(node.codomain)),
    "Record": lambda node: ("record", *[(named(name), other(value)) for name, value in map(field_of, node.key_values)]),
    "SetOfRecords": lambda node: (
        "records",
        *[(named(name), other(value)) for name, value in map(field_of, node.key_bounds)],
    ),
    "Tuple": lambda node: ("tuple", *map(other, node.items or ())),
    "FunctionApplication": lambda node: ("apply", other(node.function), single(node.arguments)),
    "Field": lambda node: ("field", other(node.expression), named(node.name)),
    "Except": lambda node: (
        "except",
        other(node.function),
        *[(*map(step_of, change.item), other(change.expression)) for change in node.changes],
    ),
    "Lambda": lambda node: ("lambda", tuple(map(named, node.parameters)), other(node.expression)),
    "Let": let,
    "VerticalList": lambda node: junction(
        "and" if node.operator in ("/\\", "\\land", "AND", "and") else "or",
        [argument.expression for argument in node.arguments],
    ),
    "SubscriptedAction": lambda node: ("temporal",),
    "Fairness": lambda node: ("temporal",),
    "SubexpressionReference": lambda node: ("name", tuple([named(item) for item in node.items])),
    "SetOfBooleans": lambda node: ("name", ("BOOLEAN",)),
    "SetOfStrings": lambda node: ("name", ("STRING",)),
}


@pytest.mark.parametrize("path", MODULES, ids=lambda path: path.stem)
def test_two_parsers_read_the_same_definitions(path):
    mine = parse_file(path)
    yours = theirs.parse(path.read_text("utf-8"))
    definitions = {
        unit.name: unit
        for unit in yours.units
        if kind(unit) == "OperatorDefinition" and kind(unit.definiens) not in ("Instance", "WithInstantiation")
    }

    assert [name for name, _ in mine.extends] == [named(extendee) for extendee in yours.extendees or ()]
    assert [definition.name for definition in mine.definitions] == list(definitions)
    for definition in mine.definitions:
        assert own(definition.body) == function_body(definitions[definition.name]), definition.name
