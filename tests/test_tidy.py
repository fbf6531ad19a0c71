"""These tests check the source for the project's rules that its linters do not cover: the bans of the architecture, and
the rules of the style.

Invariant: each rule is tested with a piece of bad source below.
"""

import ast
import gc
import os
import re
import sys
import sysconfig
import tomllib
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from importlib.metadata import packages_distributions
from pathlib import Path
from typing import NamedTuple

import pytest

import odradek.core.types

ROOT = Path(__file__).parent.parent
FLOORS = ("core", "io", "sim")

KERNEL_LOADER = ROOT / "core/records/__init__.py"
"""This file looks for the compiled record kernel, at import.  No step of a node runs its code."""

FUNCTION_LINES_MAX = 70

BANNED_IMPORTS = frozenset(
    {
        *("asyncio", "datetime", "io", "logging", "multiprocessing", "os", "pathlib", "secrets", "select", "selectors"),
        *("shutil", "signal", "socket", "subprocess", "sys", "tempfile", "threading", "time", "trio"),
    }
)
ONLY_THE_TYPE = {"random": {"Random"}, "uuid": {"UUID"}}
"""Of these modules core may import that name alone: the rest of them draws from the machine."""

BANNED_CALLS = frozenset({"breakpoint", "eval", "hash", "id", "input", "open", "print"})
BANNED_WORDS = ("TODO", "FIXME", "XXX", "HACK", "NotImplementedError")
BANNED_NAMES = re.compile(r"(?i)(managers?|helpers?|utils?|utilit(y|ies)|commons?|misc)$")
"""As a whole word of a snake_case or CamelCase name; names of the protocol itself are below."""

NAME_WORD = re.compile(r"[A-Z]?[a-z0-9]+|[A-Z]+(?![a-z])")


class Source(NamedTuple):
    """`nodes` are those of `tree`: many rules look at them, and finding them takes longer than any rule."""

    path: Path
    text: str
    tree: ast.Module
    nodes: tuple[ast.AST, ...]

    def at(self, node: ast.AST) -> str:
        return f"{self.path.relative_to(ROOT)}:{getattr(node, 'lineno', 1)}"


def sources(*folders: str) -> list[Source]:
    paths = [path for folder in folders for path in sorted((ROOT / folder).rglob("*.py"))]
    return [source_at(path) for path in paths if "node_modules" not in path.parts]


@cache
def source_at(path: Path) -> Source:
    return parsed(path, path.read_text("utf-8"))


@pytest.fixture(autouse=True, scope="module")
def _trees_dropped() -> Iterator[None]:
    """The trees take hundreds of megabytes.  They have no cycles, and searching them for cycles takes seconds."""
    gc.disable()
    yield
    source_at.cache_clear()
    gc.enable()


def parsed(path: Path, text: str) -> Source:
    tree = ast.parse(text)
    return Source(path, text, tree, nodes_of(tree))


def nodes_of(tree: ast.Module) -> tuple[ast.AST, ...]:
    """The nodes that `ast.walk` finds, in a fraction of its time, but without those that have no fields, such as
    `Load`.  No rule looks for these."""
    nodes: list[ast.AST] = [tree]
    for node in nodes:  # The list grows while it is read.
        for name in node._fields:
            child = getattr(node, name)
            if type(child) is list:
                nodes += [item for item in child if isinstance(item, ast.AST) and item._fields]
            elif isinstance(child, ast.AST) and child._fields:
                nodes.append(child)
    return tuple(nodes)


def example(text: str) -> Source:
    return parsed(ROOT / "core" / "example.py", text)


# -- rules: each yields what is wrong, and where


def banned_imports(source: Source) -> Iterator[str]:
    for node in source.nodes:
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            if {alias.name for alias in node.names} <= ONLY_THE_TYPE.get(node.module or "", frozenset()):
                continue
            names = [node.module or "", *(f"{node.module}.{alias.name}" for alias in node.names)]
        else:
            continue
        for name in names:
            if name.split(".")[0] in BANNED_IMPORTS | ONLY_THE_TYPE.keys():
                yield f"{source.at(node)}: imports {name}"


def banned_calls(source: Source) -> Iterator[str]:
    for node in source.nodes:
        match node:
            case ast.Call(func=ast.Name(id=name)) if name in BANNED_CALLS:
                yield f"{source.at(node)}: calls {name}()"
            case ast.Call(func=ast.Name(id="Random"), args=[], keywords=[]):
                yield f"{source.at(node)}: Random() without a seed draws one from the machine"


def sets_iterated(source: Source) -> Iterator[str]:
    """Iteration over what is plainly a set: a literal, set(…), frozenset(…), or a name or attribute declared as one."""
    declared = names_declared_as_sets(source)
    for node in source.nodes:
        for iterated in iterated_by(node):
            if is_set(iterated, declared):
                yield f"{source.at(node)}: iterates over the set {ast.unparse(iterated)}"


ORDER_TAKING = ("list", "tuple", "enumerate", "iter", "zip", "map", "filter", "reversed", "deque")


def iterated_by(node: ast.AST) -> list[ast.expr]:
    if isinstance(node, ast.For | ast.comprehension):
        return [node.iter]
    if isinstance(node, ast.YieldFrom | ast.Starred):
        return [node.value]
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in ORDER_TAKING:
        return list(node.args)
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr in ("join", "extend"):
        return list(node.args)
    return []


def is_set(node: ast.expr, declared: frozenset[str]) -> bool:
    match node:
        case ast.Set() | ast.SetComp():
            return True
        case ast.Call(func=ast.Name(id="set" | "frozenset")):
            return True
        case ast.BinOp(op=ast.BitAnd() | ast.BitOr() | ast.Sub() | ast.BitXor()):
            return is_set(node.left, declared) or is_set(node.right, declared)
        case ast.Name() | ast.Attribute():
            return ast.unparse(node) in declared
        case _:
            return False


def names_declared_as_sets(source: Source) -> frozenset[str]:
    found = []
    for node in source.nodes:
        match node:
            case ast.AnnAssign(target=target, annotation=annotation) if names_a_set(annotation):
                found.append(ast.unparse(target))
                found.append(f"self.{ast.unparse(target)}")
            case ast.arg(arg=name, annotation=annotation) if annotation is not None and names_a_set(annotation):
                found.append(name)
            case ast.Assign(targets=[target], value=value) if is_set(value, frozenset()):
                found.append(ast.unparse(target))
    return frozenset(found)


def names_a_set(annotation: ast.expr) -> bool:
    return re.match(r"(set|frozenset|Set|AbstractSet)\b", ast.unparse(annotation)) is not None


def long_functions(source: Source) -> Iterator[str]:
    for node in source.nodes:
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            lines = (node.end_lineno or node.lineno) - node.lineno + 1
            if lines > FUNCTION_LINES_MAX:
                yield f"{source.at(node)}: {node.name} has {lines} lines, {FUNCTION_LINES_MAX} at most"


def bare_excepts(source: Source) -> Iterator[str]:
    for node in source.nodes:
        if isinstance(node, ast.ExceptHandler) and node.type is None:
            yield f"{source.at(node)}: except without a type"


def unfinished(source: Source) -> Iterator[str]:
    for number, line in enumerate(source.text.split("\n"), 1):
        for word in BANNED_WORDS:
            if word in line and re.search(rf"\b{word}\b", line):
                yield f"{source.path.relative_to(ROOT)}:{number}: {word}"


def empty_names(source: Source) -> Iterator[str]:
    """File and class names that say nothing of what is inside."""
    classes = [(node, node.name) for node in source.nodes if isinstance(node, ast.ClassDef)]
    named: list[tuple[ast.AST, str]] = [(source.tree, source.path.stem), *classes]
    for node, name in named:
        if any(BANNED_NAMES.fullmatch(word) for word in NAME_WORD.findall(name)):
            yield f"{source.at(node)}: the name {name}"


def rule_missing(source: Source) -> Iterator[str]:
    if source.text.strip() and not ast.get_docstring(source.tree):
        yield f"{source.at(source.tree)}: no opening rule"


def imports_from_the_root(source: Source) -> Iterator[str]:
    """`import core` from a checkout loads a second copy of a module that `odradek.core` already is."""
    for node in source.nodes:
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and node.level == 0:
            names = [node.module or ""]
        else:
            continue
        for name in names:
            head, *rest = name.split(".")
            if head in ("core", "sim", "specs") or (head == "io" and rest):
                yield f"{source.at(node)}: imports {name}, not odradek.{name}"


def imports_of_other_worlds(source: Source) -> Iterator[str]:
    for node in source.nodes:
        names = [alias.name for alias in node.names] if isinstance(node, ast.Import | ast.ImportFrom) else []
        if isinstance(node, ast.ImportFrom):
            names = [f"{node.module}.{name}" for name in names]
        for name in names:
            if re.match(r"odradek\.(io|sim)\b", name):
                yield f"{source.at(node)}: imports {name}"


NAME_REFERENCE = re.compile(r"`((?:[a-z_]+\.)+)([A-Z]\w*)[\w.]*`")
FILE_REFERENCE = re.compile(r"`((?:[a-z_]+/)*[a-z_]+\.py)`")


@cache
def modules_by_ending() -> dict[str, list[Path]]:
    """The Python files of the repository, by each ending of their paths: `a/b.py` and `b.py`."""
    found: dict[str, list[Path]] = {}
    for path in (path for folder in (*FLOORS, "specs", "tests") for path in (ROOT / folder).rglob("*.py")):
        parts = path.relative_to(ROOT).parts
        for first in range(len(parts)):
            found.setdefault("/".join(parts[first:]), []).append(path)
    return found


def dangling_references(source: Source) -> Iterator[str]:
    """Comments that name a file, or a class or constant with its module, which does not exist."""
    modules = modules_by_ending()
    for file in FILE_REFERENCE.findall(source.text):
        if file not in modules:
            yield f"{source.at(source.tree)}: there is no {file}"
    for module, name in NAME_REFERENCE.findall(source.text):
        if name == "NAME" or module.partition(".")[0] in sys.stdlib_module_names:
            continue  # The pattern of a setting, such as `group.NAME`, or a class of Python.
        paths = modules.get(module.replace(".", "/").removesuffix("/") + ".py", [])
        definition = re.compile(rf"(?m)^(class |type |(\w+, )*){name}\b")
        if not any(definition.search(path.read_text("utf-8")) for path in paths):
            yield f"{source.at(source.tree)}: there is no {module}{name}"


CORE_RULES = (dangling_references, banned_imports, banned_calls, sets_iterated, rule_missing, imports_of_other_worlds)
HOUSE_RULES = (long_functions, bare_excepts, unfinished, empty_names)


@pytest.mark.parametrize("rule", CORE_RULES, ids=lambda rule: rule.__name__)
def test_core_keeps_the_rule(rule):
    pure = [source for source in sources("core") if source.path != KERNEL_LOADER]
    assert [wrong for source in pure for wrong in rule(source)] == []


@pytest.mark.parametrize("rule", HOUSE_RULES, ids=lambda rule: rule.__name__)
def test_the_house_keeps_the_rule(rule):
    assert [wrong for source in sources(*FLOORS) for wrong in rule(source)] == []


def test_no_two_classes_of_the_core_have_one_name():
    """The classes of `wire/` have the names of Kafka's messages, in which each message has its own scope."""
    places: dict[str, list[str]] = {}
    for source in sources("core"):
        for node in () if source.path.parent.name == "wire" else source.nodes:
            if isinstance(node, ast.ClassDef):
                places.setdefault(node.name, []).append(source.at(node))
    assert {name: those for name, those in places.items() if len(those) > 1} == {}


def test_nobody_imports_the_folders_of_the_root():
    found = sources(*FLOORS, "tests", "specs")
    assert [wrong for source in found for wrong in imports_from_the_root(source)] == []


def test_no_test_edits_the_import_path():
    edit = re.compile(r"sys\.path(\.insert|\.append|\.extend|\[.*\] =| \+?=)")
    assert [source.path for source in sources("tests") if edit.search(source.text)] == []


def test_the_client_and_the_tools_print_nothing():
    calls = [(source, node) for source in sources("io/client", "io/tools") for node in source.nodes]
    assert [source.at(node) for source, node in calls if isinstance(node, ast.Name) and node.id == "print"] == []


def test_the_client_and_the_tools_take_their_clock_from_the_runtime():
    """With another clock, a wait would not end on simulated time. These files wait for threads, pipes or processes."""
    own_clock = re.compile(
        r"^from time import .*\b(monotonic|time|sleep)(_ns)?\b|\btime\.(monotonic|time|sleep)\(", re.M
    )
    found = sources("io/client", "io/tools", "io/cli", "io/shims", "io/web/console")
    users = [source.path.relative_to(ROOT / "io").as_posix() for source in found if own_clock.search(source.text)]
    allowed = ["tools/mirror/driver.py", "tools/offline/durable.py", "cli/records/pipe_reader.py", "shims/node.py"]
    assert [path for path in users if not path.startswith("cli/start/")] == allowed


def dropped_errors(source: Source) -> Iterator[str]:
    """Each `RESULTS.succeeded` in a function or class that makes no other use of these results."""
    for scope in source.tree.body:
        nodes = list(ast.walk(scope))
        owners = [node.value for node in nodes if isinstance(node, ast.Attribute) and node.attr == "succeeded"]
        others = [node for node in nodes if isinstance(node, ast.Name | ast.Attribute) and node not in owners]
        used = {ast.unparse(node) for node in others if isinstance(node.ctx, ast.Load)} if owners else set()
        yield from (source.at(owner) for owner in owners if ast.unparse(owner) not in used)


def test_no_error_of_a_call_is_dropped_without_a_reason():
    """Use `checked()`, `available(subject)` or `ignoring_errors(because=…)`, or look at `errors` too."""
    found = [source for source in sources("io") if ".succeeded" in source.text and "broker" not in source.path.parts]
    assert [place for source in found for place in dropped_errors(source)] == []

    careless, careful = "def f(): return g().succeeded", "def f(results): return results.succeeded, results.errors"
    assert [len(list(dropped_errors(parsed(ROOT / "io/x.py", text)))) for text in (careless, careful)] == [1, 0]


def test_io_never_takes_an_unreadable_path_for_an_absent_one():
    """These methods return False for every error: use `io/base/paths.py`. Those of an `os.DirEntry` do raise."""
    lenient = re.compile(r"(?<!entry)\.(exists|is_file|is_dir)\(|os\.path\.(lexists|isfile|isdir)\b")
    users = [source.path.relative_to(ROOT).as_posix() for source in sources("io") if lenient.search(source.text)]
    assert users == ["io/base/paths.py"]


def test_every_folder_with_source_is_a_package_and_so_is_installed():
    folders = {folder for source in sources(*FLOORS, "specs") for folder in source.path.relative_to(ROOT).parents[:-1]}
    assert [folder for folder in sorted(folders) if not (ROOT / folder / "__init__.py").exists()] == []


def test_nothing_is_left_unfinished_in_the_tests():
    tests = [source for source in sources("tests") if source.path != Path(__file__)]
    assert [wrong for source in tests for wrong in (*unfinished(source), *bare_excepts(source))] == []


def test_the_package_under_test_is_never_the_current_directory():
    home = Path(odradek.core.types.__file__).resolve()
    installed = Path(sysconfig.get_path("purelib")).resolve()

    assert home.is_relative_to(installed) or (home.is_relative_to(ROOT) and os.environ.get("CI") != "true")
    assert str(ROOT) not in sys.path
    assert "" not in sys.path
    with pytest.raises(ModuleNotFoundError):
        import_module("core.types")


def test_what_the_packages_import_is_installed_with_them():
    described = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    declared = {re.split(r"[^\w-]", dependency)[0] for dependency in described["dependencies"]}
    homes = packages_distributions()
    imported = {
        name.split(".")[0]
        for source in sources("core", "io", "sim", "specs")
        for node in source.nodes
        for name in imported_by(node)
    }
    imported.discard("typing_extensions")  # Only mypy imports it, and has it built in.
    foreign = imported - sys.stdlib_module_names - {"odradek", "pytest", "_pytest"}  # These only under pytest.
    extras = [packages for extra, packages in described["optional-dependencies"].items() if "test" not in extra]
    optional = {re.split(r"[^\w-]", package)[0] for packages in extras for package in packages}

    assert {homes[name][0] for name in foreign} - optional == declared


def imported_by(node: ast.AST) -> list[str]:
    if isinstance(node, ast.Import):
        return [alias.name for alias in node.names]
    return [node.module] if isinstance(node, ast.ImportFrom) and node.module else []


BAD = {
    banned_imports: [
        *("import time", "from os import path", "import os.x"),
        *("import random", "from random import choice", "import uuid", "from uuid import uuid4"),
    ],
    banned_calls: ["hash(x)", "id(x)", "print(1)", "open('f')", "Random()"],
    sets_iterated: [
        "for x in {1, 2}: pass",
        "[x for x in set(y)]",
        "def f(s: frozenset[int]):\n    return list(s)",
        "class A:\n    def f(self):\n        self.s: set[int] = set()\n        for x in self.s: pass",
        "a = set()\nb = [*a]",
        "a = {1}\nfor x in a | b: pass",
    ],
    rule_missing: ["x = 1"],
    dangling_references: ["# `tiering.caching.downloads.Download`", "# `nowhere.Log`", "# `core/nowhere.py`"],
    imports_of_other_worlds: ["from odradek.io import disk", "import odradek.sim.world", "from odradek import io"],
    long_functions: ["def f():\n" + "    x = 1\n" * 71],
    bare_excepts: ["try:\n    pass\nexcept:\n    pass"],
    unfinished: ["x = 1  # TO" + "DO later", "raise Not" + "ImplementedError"],
    empty_names: ["class ConnectionManager: pass", "class Misc: pass", "class HTTPHelper: pass"],
    imports_from_the_root: ["import core.types", "from core import types", "from io.disk import Disk"],
}
GOOD = {
    dangling_references: ["# `log.partition.log.Log.append`", "# `core/node.py`", "# `retention.ms`"],
    banned_imports: [
        "from random import Random",
        "from uuid import UUID",
        "from odradek.core.base.timers import Timers",
    ],
    banned_calls: ["self.id()", "Random(seed)"],
    sets_iterated: ["for x in sorted({1, 2}): pass", "x in {1, 2}", "a = set()\nlen(a)", "for k in {1: 2}: pass"],
    empty_names: ["class Commonality: pass", "class CommitLedger: pass"],
    imports_from_the_root: ["import io", "from odradek.core import types"],
}


@pytest.mark.parametrize(("rule", "text"), [(rule, text) for rule, texts in BAD.items() for text in texts])
def test_a_rule_bites(rule, text):
    assert list(rule(example(text))) != []


@pytest.mark.parametrize(("rule", "text"), [(rule, text) for rule, texts in GOOD.items() for text in texts])
def test_a_rule_spares_the_innocent(rule, text):
    assert list(rule(example(text))) == []


def test_every_rule_is_shown_to_bite():
    assert {*CORE_RULES, *HOUSE_RULES, imports_from_the_root} == set(BAD)


def test_a_node_reads_the_batches_of_clients_only_in_slices():
    """`records()` reads a whole batch in one step, and a small batch of a client can unpack to millions of headers."""
    own_batches = {"coordinator/checkpoint.py", "coordinator/loader.py", "metadata/tail.py", "raft/control.py"}
    markers = {"log/producers/producer_txns.py"}  # A marker is never compressed, and its size is bounded.
    users = {
        source.path.relative_to(ROOT / "core").as_posix()
        for source in sources("core")
        for node in source.nodes
        if isinstance(node, ast.ImportFrom)
        and (node.module or "").startswith("odradek.core.records")
        and any(alias.name in ("records", "read") for alias in node.names)
    }

    users.discard("features/mirroring/client/last_batches.py")  # The mirror is a client: no node imports it.
    assert users - own_batches - markers - {"records/build.py"} == set(), "use `searching` or `keys_and_values`"
