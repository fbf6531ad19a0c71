"""This module converts the expression nodes of tree-sitter-tlaplus into the syntax tree of `syntax.py`.

Invariant: an unsupported node is rejected with its line and column. Only comments are skipped silently.
"""

import re
from collections.abc import Callable
from typing import Final

import tree_sitter

from odradek.specs.tla import syntax as tla
from odradek.specs.tla.syntax import Bound, Definition, Expr, Param, SourceRange, SpecError, Update

PUNCTUATION: Final = frozenset(
    {
        *("comment", "block_comment", "def_eq", "set_in", "gets", "maps_to", "all_map_to", "case_arrow", "case_box"),
        *("langle_bracket", "rangle_bracket", "rangle_bracket_sub", "bullet_conj", "bullet_disj", "label_as"),
        *("header_line", "double_line", "single_line"),
    }
)
SETS: Final = {"nat_number_set": "Nat", "int_number_set": "Int", "string_set": "STRING", "boolean_set": "BOOLEAN"}
TEMPORAL: Final = frozenset({"always", "eventually", "leads_to", "plus_arrow", "enabled", "cdot"})
NON_ASSOCIATIVE: Final = frozenset(
    {"implies", "iff", "equiv", "eq", "neq", "in", "notin", "subseteq", "lt", "gt", "leq", "geq"}
)
"""Operators that do not associate with themselves."""

ESCAPE: Final = re.compile(r"\\(.)")


def unescaped(found: re.Match[str]) -> str:
    return {"n": "\n", "t": "\t", "r": "\r", "f": "\f"}.get(found[1], found[1])


class Reader:
    """A reader converts the expressions of one file. The method `read_x` handles the grammar's nodes of type x."""

    def __init__(self, file: str) -> None:
        self.file = file
        self.readers: dict[str, Callable[[tree_sitter.Node], Expr]] = {
            name.removeprefix("read_"): getattr(self, name) for name in dir(self) if name.startswith("read_")
        }

    # -- the grammar's tree

    def at(self, node: tree_sitter.Node) -> SourceRange:
        line, column = node.start_point
        end_line, end_column = node.end_point
        return SourceRange(self.file, line + 1, column + 1, end_line + 1, end_column)

    def text(self, node: tree_sitter.Node) -> str:
        return (node.text or b"").decode()

    def children(self, node: tree_sitter.Node) -> list[tree_sitter.Node]:
        return [child for child in node.named_children if child.type not in PUNCTUATION]

    def part(self, node: tree_sitter.Node, name: str) -> tree_sitter.Node:
        child = node.child_by_field_name(name)
        if child is None:
            raise SpecError(self.at(node), f"{node.type.replace('_', ' ')} without its {name} is not supported")
        return child

    def parts(self, node: tree_sitter.Node, name: str) -> list[tree_sitter.Node]:
        return [
            child for child in node.children_by_field_name(name) if child.is_named and child.type not in PUNCTUATION
        ]

    # -- expressions

    def expr(self, node: tree_sitter.Node) -> Expr:
        reader = self.readers.get(node.type)
        if reader is not None:
            return reader(node)
        if node.type in SETS:
            return tla.Name(at=self.at(node), name=SETS[node.type])
        raise SpecError(self.at(node), f"{node.type.replace('_', ' ')} is not supported: {self.text(node)[:60]}")

    def exprs(self, nodes: list[tree_sitter.Node]) -> tuple[Expr, ...]:
        return tuple([self.expr(node) for node in nodes])

    def argument(self, node: tree_sitter.Node) -> Expr:
        """Convert an argument, which may also be an operator: a symbol or a LAMBDA."""
        if node.type in ("infix_op_symbol", "prefix_op_symbol", "postfix_op_symbol"):
            return tla.Operator(at=self.at(node), op=node.named_children[0].type)
        return self.expr(node)

    def read_parentheses(self, node: tree_sitter.Node) -> Expr:
        return self.expr(self.children(node)[0])

    def read_label(self, node: tree_sitter.Node) -> Expr:
        return self.expr(self.part(node, "expression"))

    def read_nat_number(self, node: tree_sitter.Node) -> Expr:
        return tla.Number(at=self.at(node), value=int(self.text(node)))

    def read_binary_number(self, node: tree_sitter.Node) -> Expr:
        return tla.Number(at=self.at(node), value=int(self.text(node)[2:], 2))

    def read_octal_number(self, node: tree_sitter.Node) -> Expr:
        return tla.Number(at=self.at(node), value=int(self.text(node)[2:], 8))

    def read_hex_number(self, node: tree_sitter.Node) -> Expr:
        return tla.Number(at=self.at(node), value=int(self.text(node)[2:], 16))

    def read_string(self, node: tree_sitter.Node) -> Expr:
        return tla.Text(at=self.at(node), value=ESCAPE.sub(unescaped, self.text(node)[1:-1]))

    def read_boolean(self, node: tree_sitter.Node) -> Expr:
        return tla.Truth(at=self.at(node), value=self.text(node) == "TRUE")

    def read_identifier_ref(self, node: tree_sitter.Node) -> Expr:
        return tla.Name(at=self.at(node), name=self.text(node))

    def read_bound_op(self, node: tree_sitter.Node) -> Expr:
        args = tuple([self.argument(child) for child in self.parts(node, "parameter")])
        return tla.Name(at=self.at(node), name=self.text(self.part(node, "name")), args=args)

    def read_prefixed_op(self, node: tree_sitter.Node) -> Expr:
        path = []
        for component in self.children(self.part(node, "prefix")):
            name = self.children(component)[0]
            if name.type != "identifier_ref":
                raise SpecError(self.at(name), "only Name!Operator is supported, without arguments before the !")
            path.append(self.text(name))
        inner = self.expr(self.part(node, "op"))
        if not isinstance(inner, tla.Name):
            raise SpecError(self.at(node), "only a name may follow the !")
        return tla.Name(at=self.at(node), name=inner.name, args=inner.args, path=tuple(path))

    def read_bound_prefix_op(self, node: tree_sitter.Node) -> Expr:
        symbol = self.part(node, "symbol").type
        args = (self.expr(self.part(node, "rhs")),)
        return self.applied(node, symbol, args)

    def read_bound_postfix_op(self, node: tree_sitter.Node) -> Expr:
        return self.applied(node, self.part(node, "symbol").type, (self.expr(self.part(node, "lhs")),))

    def read_bound_infix_op(self, node: tree_sitter.Node) -> Expr:
        symbol = self.part(node, "symbol").type
        args: tuple[Expr, ...] = (self.expr(self.part(node, "lhs")), self.expr(self.part(node, "rhs")))
        self.refuse_mixture(node, symbol)
        if symbol in ("land", "lor"):
            kind = "and" if symbol == "land" else "or"
            items: list[Expr] = []
            for side, arg in zip(("lhs", "rhs"), args, strict=True):
                flat = isinstance(arg, tla.Junction) and arg.op == kind and self.is_infix(self.part(node, side))
                items += arg.items if flat and isinstance(arg, tla.Junction) else (arg,)
            return tla.Junction(at=self.at(node), op=kind, items=tuple(items))
        first = args[0]
        triple = isinstance(first, tla.Builtin) and first.op == "times" and self.is_infix(self.part(node, "lhs"))
        if symbol == "times" and triple and isinstance(first, tla.Builtin):
            args = (*first.args, args[1])  # A \X B \X C is a set of triples
        return self.applied(node, symbol, args)

    def refuse_mixture(self, node: tree_sitter.Node, symbol: str) -> None:
        """Rejects operators of equal precedence without parentheses between them, which the grammar accepts and TLA+
        does not."""
        for side in ("lhs", "rhs"):
            inner = self.part(node, side)
            if not self.is_infix(inner):
                continue
            other = self.part(inner, "symbol").type
            if {symbol, other} == {"land", "lor"} or symbol == other in NON_ASSOCIATIVE:
                what = f"{symbol} and {other} without parentheses: TLA+ does not say which is first"
                raise SpecError(self.at(node), what)

    def is_infix(self, node: tree_sitter.Node) -> bool:
        return node.type == "bound_infix_op"

    def applied(self, node: tree_sitter.Node, symbol: str, args: tuple[Expr, ...]) -> Expr:
        if symbol in TEMPORAL:
            return tla.Temporal(at=self.at(node), op=symbol, args=args)
        return tla.Builtin(at=self.at(node), op=symbol, args=args)

    def read_bound_nonfix_op(self, node: tree_sitter.Node) -> Expr:
        """Convert an operator symbol that is applied like a name, as in `+(a, b)`."""
        symbol = self.part(node, "symbol").named_children[0].type
        return self.applied(node, symbol, self.exprs(self.children(node)[1:]))

    def read_conj_list(self, node: tree_sitter.Node) -> Expr:
        items = self.exprs([self.children(item)[0] for item in self.children(node)])
        return tla.Junction(at=self.at(node), op="and", items=items)

    def read_disj_list(self, node: tree_sitter.Node) -> Expr:
        items = self.exprs([self.children(item)[0] for item in self.children(node)])
        return tla.Junction(at=self.at(node), op="or", items=items)

    def read_if_then_else(self, node: tree_sitter.Node) -> Expr:
        test, then, other = [self.expr(self.part(node, name)) for name in ("if", "then", "else")]
        return tla.If(at=self.at(node), test=test, then=then, other=other)

    def read_case(self, node: tree_sitter.Node) -> Expr:
        arms: list[tuple[Expr, Expr]] = []
        other: Expr | None = None
        for arm in self.children(node):
            inner = self.exprs([child for child in self.children(arm) if child.type != "OTHER"])
            if arm.type == "other_arm":
                other = inner[0]
            else:
                arms.append((inner[0], inner[1]))
        return tla.Case(at=self.at(node), arms=tuple(arms), other=other)

    # -- what binds names

    def bound(self, node: tree_sitter.Node) -> Bound:
        patterns, tupled = self.patterns(self.parts(node, "intro"))
        return Bound(patterns, tupled, self.expr(self.part(node, "set")))

    def patterns(self, intros: list[tree_sitter.Node]) -> tuple[tuple[tuple[str, ...], ...], bool]:
        if intros and intros[0].type == "tuple_of_identifiers":
            return tuple([tuple([self.text(name) for name in self.children(intro)]) for intro in intros]), True
        return tuple([(self.text(intro),) for intro in intros]), False

    def bounds(self, node: tree_sitter.Node, name: str) -> tuple[Bound, ...]:
        return tuple([self.bound(child) for child in self.parts(node, name)])

    def read_bounded_quantification(self, node: tree_sitter.Node) -> Expr:
        every = self.part(node, "quantifier").type == "forall"
        body = self.expr(self.part(node, "expression"))
        return tla.Quantified(at=self.at(node), every=every, bounds=self.bounds(node, "bound"), body=body)

    def read_choose(self, node: tree_sitter.Node) -> Expr:
        if node.child_by_field_name("set") is None:
            raise SpecError(self.at(node), "CHOOSE without a set is not supported: say where to choose from")
        patterns, tupled = self.patterns(self.parts(node, "intro"))
        bound = Bound(patterns, tupled, self.expr(self.part(node, "set")))
        return tla.Choose(at=self.at(node), bound=bound, body=self.expr(self.part(node, "expression")))

    def read_finite_set_literal(self, node: tree_sitter.Node) -> Expr:
        return tla.SetLiteral(at=self.at(node), items=self.exprs(self.children(node)))

    def read_set_filter(self, node: tree_sitter.Node) -> Expr:
        bound = self.bound(self.part(node, "generator"))
        return tla.SetFilter(at=self.at(node), bound=bound, body=self.expr(self.part(node, "filter")))

    def read_set_map(self, node: tree_sitter.Node) -> Expr:
        body = self.expr(self.part(node, "map"))
        return tla.SetMap(at=self.at(node), body=body, bounds=self.bounds(node, "generator"))

    def read_function_literal(self, node: tree_sitter.Node) -> Expr:
        *bounds, body = self.children(node)
        ranges = tuple([self.bound(child) for child in bounds])
        return tla.FunctionLiteral(at=self.at(node), bounds=ranges, body=self.expr(body))

    def read_set_of_functions(self, node: tree_sitter.Node) -> Expr:
        domain, values = self.exprs(self.children(node))
        return tla.FunctionSet(at=self.at(node), domain=domain, range=values)

    def fields(self, node: tree_sitter.Node) -> tuple[tuple[str, Expr], ...]:
        inner = self.children(node)
        return tuple([(self.text(n), self.expr(e)) for n, e in zip(inner[::2], inner[1::2], strict=True)])

    def read_record_literal(self, node: tree_sitter.Node) -> Expr:
        return tla.RecordLiteral(at=self.at(node), fields=self.fields(node))

    def read_set_of_records(self, node: tree_sitter.Node) -> Expr:
        return tla.RecordSet(at=self.at(node), fields=self.fields(node))

    def read_tuple_literal(self, node: tree_sitter.Node) -> Expr:
        return tla.TupleLiteral(at=self.at(node), items=self.exprs(self.children(node)))

    def read_function_evaluation(self, node: tree_sitter.Node) -> Expr:
        function, *args = self.exprs(self.children(node))
        return tla.Apply(at=self.at(node), function=function, arg=self.one_argument(node, args))

    def one_argument(self, node: tree_sitter.Node, args: list[Expr]) -> Expr:
        return args[0] if len(args) == 1 else tla.TupleLiteral(at=self.at(node), items=tuple(args))

    def read_record_value(self, node: tree_sitter.Node) -> Expr:
        inner, name = self.children(node)
        return tla.Field(at=self.at(node), record=self.expr(inner), name=self.text(name))

    def read_except(self, node: tree_sitter.Node) -> Expr:
        updates = [child for child in self.children(node) if child.type == "except_update"]
        function = self.expr(self.part(node, "expr_to_update"))
        return tla.Except(at=self.at(node), function=function, updates=tuple([self.update(child) for child in updates]))

    def update(self, node: tree_sitter.Node) -> Update:
        path: list[Expr] = []
        for specifier in self.parts(node, "update_specifier"):
            for step in self.children(specifier):
                inner = self.children(step)
                if step.type == "except_update_record_field":
                    path.append(tla.Text(at=self.at(step), value=self.text(inner[0])))
                else:
                    path.append(self.one_argument(step, list(self.exprs(inner))))
        return Update(tuple(path), self.expr(self.part(node, "new_val")))

    def read_prev_func_val(self, node: tree_sitter.Node) -> Expr:
        return tla.Previous(at=self.at(node))

    def read_lambda(self, node: tree_sitter.Node) -> Expr:
        *params, body = self.children(node)
        return tla.Lambda(at=self.at(node), params=tuple([self.text(p) for p in params]), body=self.expr(body))

    # -- definitions

    def param(self, node: tree_sitter.Node) -> Param:
        if node.type == "operator_declaration":
            return Param(self.text(self.part(node, "name")), len(self.parts(node, "parameter")))
        return Param(self.text(node), 0)

    def definition(self, node: tree_sitter.Node, local: bool = False) -> Definition:
        name = self.part(node, "name")
        symbol = name.type in ("infix_op_symbol", "prefix_op_symbol", "postfix_op_symbol")
        bounds = [self.bound(child) for child in self.children(node) if child.type == "quantifier_bound"]
        return Definition(
            name=name.named_children[0].type if symbol else self.text(name),
            at=self.at(node),
            body=self.expr(self.part(node, "definition")),
            params=tuple([self.param(child) for child in self.parts(node, "parameter")]),
            bounds=tuple(bounds) if node.type == "function_definition" else (),
            local=local,
        )

    def read_let_in(self, node: tree_sitter.Node) -> Expr:
        inner = [child for child in self.parts(node, "definitions") if child.type != "recursive_declaration"]
        for definition_node in inner:
            if definition_node.type not in ("operator_definition", "function_definition"):
                raise SpecError(
                    self.at(definition_node), f"{definition_node.type.replace('_', ' ')} inside LET is not supported"
                )
        definitions = tuple([self.definition(child) for child in inner])
        return tla.Let(at=self.at(node), definitions=definitions, body=self.expr(self.part(node, "expression")))

    # -- what only a configuration, or TLC, has a use for

    def read_step_expr_or_stutter(self, node: tree_sitter.Node) -> Expr:
        return tla.Temporal(at=self.at(node), op="box step", args=self.exprs(self.children(node)))

    def read_step_expr_no_stutter(self, node: tree_sitter.Node) -> Expr:
        return tla.Temporal(at=self.at(node), op="angle step", args=self.exprs(self.children(node)))

    def read_fairness(self, node: tree_sitter.Node) -> Expr:
        return tla.Temporal(at=self.at(node), op="fairness", args=self.exprs(self.children(node)))
