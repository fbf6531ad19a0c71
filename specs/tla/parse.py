"""This module parses the text of a TLA+ module into a syntax tree, with the grammar of tree-sitter-tlaplus.

Names are not resolved here, and other modules are not loaded; `scope.py` does both.

Invariant: text with a syntax error never becomes a tree, and the error gives the position.
"""

import re
import warnings
from functools import lru_cache
from pathlib import Path

import tree_sitter
import tree_sitter_tlaplus

from odradek.specs.tla import syntax as tla
from odradek.specs.tla.expressions import Reader
from odradek.specs.tla.syntax import Definition, Instance, Module, Param, SourceRange, SpecError

with warnings.catch_warnings():
    # The grammar still hands its language over as an integer, which the binding deprecates.
    warnings.simplefilter("ignore", DeprecationWarning)
    LANGUAGE = tree_sitter.Language(tree_sitter_tlaplus.language())

UNITS = frozenset(
    {
        *("extends", "constant_declaration", "variable_declaration", "operator_definition", "function_definition"),
        *("module_definition", "instance", "local_definition", "assumption", "theorem", "recursive_declaration"),
    }
)

DEFENSIVE = re.compile(r"\\\*.*\bdefensive\b")


def parse_file(path: Path) -> Module:
    return parse(path.read_text("utf-8"), str(path))


@lru_cache(maxsize=32)
def parse(text: str, file: str = "<text>") -> Module:
    """The first module in the text.  Raises SpecError with line and column."""
    root = tree_sitter.Parser(LANGUAGE).parse(text.encode()).root_node
    refuse_errors(root, file)
    modules = [node for node in root.named_children if node.type == "module"]
    if not modules:
        raise SpecError(SourceRange(file, 1, 1, 1, 1), "no module: the file must begin with ---- MODULE Name ----")
    lines = tuple(text.split("\n"))
    return ModuleReader(file, lines).module(modules[0])


def refuse_errors(node: tree_sitter.Node, file: str) -> None:
    """Raises SpecError at the first syntax error in the tree, if there is one."""
    if not node.has_error:
        return
    if node.is_missing:
        raise SpecError(source_range(node, file), f"{node.type} is missing here")
    if node.is_error:
        node = after_units(node)
        text = (node.text or b"").decode().strip().split("\n")[0][:60]
        raise SpecError(source_range(node, file), f"cannot be parsed: {text!r}")
    for child in node.children:
        refuse_errors(child, file)


def after_units(node: tree_sitter.Node) -> tree_sitter.Node:
    """Returns the node after the last unit that was parsed. This locates a syntax error for which tree-sitter has
    marked the whole module as one error."""
    units = [i for i, child in enumerate(node.children) if child.type in UNITS or child.type == "single_line"]
    return node.children[units[-1] + 1] if units and units[-1] + 1 < len(node.children) else node


def source_range(node: tree_sitter.Node, file: str) -> SourceRange:
    line, column = node.start_point
    end_line, end_column = node.end_point
    return SourceRange(file, line + 1, column + 1, end_line + 1, end_column)


class ModuleReader(Reader):
    """A reader collects the units (declarations, definitions, instances and assumptions) of one module by kind."""

    def __init__(self, file: str, lines: tuple[str, ...]) -> None:
        super().__init__(file)
        self.lines = lines
        self.extends: list[tuple[str, SourceRange]] = []
        self.constants: list[Param] = []
        self.variables: list[tuple[str, SourceRange]] = []
        self.definitions: list[Definition] = []
        self.instances: list[Instance] = []
        self.assumptions: list[tla.Expr] = []

    def module(self, node: tree_sitter.Node) -> Module:
        for unit in self.children(node):
            self.unit(unit, local=False)
        return Module(
            name=self.text(self.part(node, "name")),
            at=self.at(node),
            extends=tuple(self.extends),
            constants=tuple(self.constants),
            variables=tuple(self.variables),
            definitions=tuple(self.definitions),
            instances=tuple(self.instances),
            assumptions=tuple(self.assumptions),
            defensive=frozenset([n for n, line in enumerate(self.lines, 1) if DEFENSIVE.search(line)]),
            source=self.lines,
        )

    def unit(self, node: tree_sitter.Node, local: bool) -> None:
        match node.type:
            case "extends":
                self.extends += [(self.text(name), self.at(name)) for name in self.children(node)]
            case "constant_declaration":
                self.constants += [self.param(declaration) for declaration in self.children(node)]
            case "variable_declaration":
                self.variables += [(self.text(name), self.at(name)) for name in self.children(node)]
            case "operator_definition" | "function_definition":
                self.definitions.append(self.definition(node, local))
            case "module_definition":
                self.instances.append(self.named_instance(node, local))
            case "instance":
                self.instances.append(self.instance(node, None, local))
            case "local_definition":
                for unit in self.children(node):
                    self.unit(unit, local=True)
            case "assumption":
                self.assumptions.append(self.expr(self.children(node)[-1]))
            case "theorem" | "recursive_declaration" | "identifier" | "header_line" | "double_line" | "single_line":
                pass
            case "extramodular_text" | "pragma" | "proof" | "use_or_hide":
                pass
            case "module":
                raise SpecError(self.at(node), "a module inside a module is not supported: give it a file of its own")
            case other:
                raise SpecError(self.at(node), f"{other.replace('_', ' ')} is not supported")

    def named_instance(self, node: tree_sitter.Node, local: bool) -> Instance:
        if self.parts(node, "parameter"):
            raise SpecError(self.at(node), "an instance with parameters is not supported: make one instance per value")
        return self.instance(self.part(node, "definition"), self.text(self.part(node, "name")), local)

    def instance(self, node: tree_sitter.Node, name: str | None, local: bool) -> Instance:
        module, *rest = self.children(node)
        pairs = [self.children(substitution) for substitution in rest]
        return Instance(
            name=name,
            module=self.text(module),
            at=self.at(node),
            substitutions=tuple([(self.text(pair[0]), self.argument(pair[-1])) for pair in pairs]),
            local=local,
        )
