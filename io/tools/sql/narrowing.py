"""This module finds in DuckDB's syntax tree the tables of a statement, and the conditions that let a fetch leave
records out.

Invariant: a `Window` holds every record that the statement can use; DuckDB still checks each condition.
"""

import json
import math
from collections import Counter
from collections.abc import Iterator
from copy import copy
from typing import Any, NamedTuple

import duckdb

Node = dict[str, Any]

FUNCTIONS = ("latest", "decoded")
"""The table functions that take the name of a topic, and the names of decoders for its keys and values."""
SIDES = {"EQUAL": "=", "GREATERTHAN": ">", "GREATERTHANOREQUALTO": ">", "LESSTHAN": "<", "LESSTHANOREQUALTO": "<"}
MIRRORED = {"=": "=", "<": ">", ">": "<"}
VOLATILE = ("random", "nextval", "currval", "uuid", "uuidv4", "uuidv7", "gen_random_uuid")
NOW = (["current_timestamp"], ["current_date"])
NUMBERS = {"_partition": "({})::double", "_offset": "({})::double", "_timestamp": "epoch_ms(({})::timestamptz)"}


class Window:
    """The records that a query can match, as inclusive bounds for `_partition`, `_offset` and `_timestamp` (ms).
    `partitions` is None if any partition can match."""

    def __init__(self) -> None:
        self.low = dict.fromkeys(NUMBERS, 0)
        self.high = dict.fromkeys(NUMBERS, 2**63 - 2)
        self.partitions: list[int] | None = None

    def without_time(self) -> Window:
        """The same partitions and offsets, at any time."""
        window = copy(self)
        window.low = self.low | {"_timestamp": 0}
        return window

    def has(self, partition: int) -> bool:
        listed = self.partitions is None or partition in self.partitions
        return listed and self.low["_partition"] <= partition <= self.high["_partition"]


class Call(NamedTuple):
    """A call of `latest` or `decoded`. A decoder that the call does not name is empty."""

    function: str
    topic: str
    key: str = ""
    value: str = ""


class Wanted(NamedTuple):
    """`Wanted` describes what a SQL statement reads: its tables with the ranges of records that can match, and the
    columns that it uses."""

    tables: dict[str, Window]
    """For each table that the statement names, the bounds on partition, offset and timestamp outside of which no record
    can match."""
    calls: list[Call]
    columns: set[str] | None
    """The names of all columns that the statement may use, in lower case. It is None if the statement may use columns
    without naming them, as with `*`."""
    compared: set[str]
    """The names of the columns and fields that the statement compares with a string constant, in lower case."""
    named: set[str]
    """The names of the columns and fields that the statement spells out, in lower case."""


def wanted(database: duckdb.DuckDBPyConnection, statement: str) -> Wanted:
    """Find what a statement reads. The constants of its conditions are evaluated in `database`."""
    nodes = list(_nodes(_tree(database, statement)))
    names = [node["table_name"] for node in nodes if node.get("type") == "BASE_TABLE"]
    calls = [_call(node) for node in nodes if node.get("function_name") in FUNCTIONS and node["arguments"]]
    ctes = [cte["key"] for node in nodes if "cte_map" in node for cte in node["cte_map"]["map"]]
    uses = Counter(name.lower() for name in (*names, *ctes))
    tables = {name: Window() for name in names}
    for node in nodes:
        if node.get("type") == "SELECT_NODE" and node["where_clause"] and not node["sample"]:
            for table in _joined(node["from_table"]):
                if uses[table["table_name"].lower()] == 1:
                    prefixes = [[(table["alias"] or table["table_name"]).lower()]]
                    prefixes += [[]] if table is node["from_table"] else []
                    _narrow(database, tables[table["table_name"]], node["where_clause"], prefixes)
    return Wanted(tables, list(dict.fromkeys(calls)), _columns(nodes), set(_compared_with_text(nodes)), _named(nodes))


def _call(node: Node) -> Call:
    texts = [
        (arg["name"].lower(), str(arg["expression"].get("literal", {}).get("text", ""))) for arg in node["arguments"]
    ]
    arguments = dict(zip(Call._fields[1:], [text for name, text in texts if not name], strict=False)) | dict(texts)
    return Call(node["function_name"], *[arguments.get(name, "") for name in Call._fields[1:]])


def _compared_with_text(nodes: list[Node]) -> Iterator[str]:
    for node in nodes:
        operands = []
        if node.get("class") == "COMPARISON":
            operands = [node["left"], node["right"]]
        elif node.get("type") in ("COMPARE_IN", "COMPARE_NOT_IN") and "children" in node:
            operands = node["children"]
        elif "~~" in node.get("function_name", ""):  # LIKE, and its variants.
            operands = [argument["expression"] for argument in node["arguments"]]
        if any(operand.get("literal", {}).get("kind") == "STRING" for operand in operands):
            yield from (operand["column_names"][-1].lower() for operand in operands if "column_names" in operand)


def _columns(nodes: list[Node]) -> set[str] | None:
    references = [[name.lower() for name in node["column_names"]] for node in nodes if node.get("column_names")]
    sources = [node for node in nodes if "sample" in node and "alias" in node]
    whole_rows = {str(node.get(key, "")).lower() for node in sources for key in ("alias", "table_name")} | {*FUNCTIONS}
    if any(len(names) == 1 and names[0] in whole_rows for names in references):
        return None
    for node in nodes:
        if node.get("class") in ("STAR", "POSITIONAL_REFERENCE") or node.get("column_name_alias"):
            return None
        if node.get("ref_type") == "NATURAL" or node.get("type") == "PIVOT":
            return None
    return _named(nodes)


def _named(nodes: list[Node]) -> set[str]:
    return {name.lower() for node in nodes for key in ("column_names", "using_columns") for name in node.get(key) or ()}


def _tree(database: duckdb.DuckDBPyConnection, statement: str) -> Any:
    """Return DuckDB's syntax tree of a statement. Only a query has a tree, so for another statement the result is the
    tree of the query inside it."""
    data = statement.encode()
    starts = [at for at, _ in duckdb.tokenize(statement)]
    words = [data[at:end].strip().lower() for at, end in zip(starts, [*starts[1:], len(data)], strict=True)]
    candidates = [data]
    if words[:2] == [b"copy", b"("]:
        ends = [at for at, word in zip(starts, words, strict=True) if word == b"to"]
        candidates += [data[starts[1] : end] for end in ends[-8:]]
    elif words[:1] == [b"copy"] and b"to" in words:
        candidates.append(b"from " + data[starts[1] : starts[words.index(b"to")]])
    else:
        first = (b"select", b"from", b"with", b"(")
        candidates += [data[at:] for at, word in zip(starts, words, strict=True) if word in first][:8]
    for text in candidates:
        tree = json.loads(_value(database, "json_serialize_sql(?)", text.decode()))
        if not tree["error"]:
            return tree
    return None


def _value(database: duckdb.DuckDBPyConnection, expression: str, *parameters: str) -> Any:
    return database.execute(f"select {expression}", parameters).fetchall()[0][0]


def _nodes(tree: Any) -> Iterator[Node]:
    waiting = [tree]
    while waiting:
        item = waiting.pop()
        if isinstance(item, dict):
            yield item
            waiting += item.values()
        elif isinstance(item, list):
            waiting += item


def _joined(source: Node) -> list[Node]:
    """Return the tables in a FROM clause whose scans the WHERE conditions may narrow. These are plain tables, alone or
    in ordinary or cross joins, that are not sampled and whose columns are not renamed."""
    if source["sample"] or source.get("column_name_alias"):
        return []
    if source["type"] == "JOIN" and source["ref_type"] in ("REGULAR", "CROSS"):
        return _joined(source["left"]) + _joined(source["right"])
    return [source] if source["type"] == "BASE_TABLE" else []


def _narrow(database: duckdb.DuckDBPyConnection, window: Window, condition: Node, prefixes: list[list[str]]) -> None:
    for subject, side, others in _comparisons(condition):
        *prefix, column = [name.lower() for name in subject.get("column_names", [""])]
        if column not in NUMBERS or prefix not in prefixes:
            continue
        values = [value for other in others if (value := _constant(database, other, column)) is not None]
        if len(values) < len(others):
            continue
        if side != "<":
            window.low[column] = max(window.low[column], math.floor(min(values)))
        if side != ">":
            window.high[column] = min(window.high[column], math.ceil(max(values)))
        if side == "=" and column == "_partition":
            window.partitions = [bound(value) for value in values for bound in (math.floor, math.ceil)]


def _comparisons(condition: Node) -> Iterator[tuple[Node, str, list[Node]]]:
    """Yield the comparisons that must hold for the condition to be true, each as (expression, operator, operands)."""
    kind = condition["type"].removeprefix("COMPARE_")
    if kind == "CONJUNCTION_AND":
        for child in condition["children"]:
            yield from _comparisons(child)
    elif kind in SIDES and condition["class"] == "COMPARISON":
        yield condition["left"], SIDES[kind], [condition["right"]]
        yield condition["right"], MIRRORED[SIDES[kind]], [condition["left"]]
    elif kind == "BETWEEN":
        yield condition["input"], ">", [condition["lower"]]
        yield condition["input"], "<", [condition["upper"]]
    elif kind == "IN" and len(condition["children"]) <= 100:
        yield condition["children"][0], "=", condition["children"][1:]


def _constant(database: duckdb.DuckDBPyConnection, expression: Node, column: str) -> float | None:
    for node in _nodes(expression):
        if node.get("class") == "COLUMN_REF" and [name.lower() for name in node["column_names"]] not in NOW:
            return None
        if node.get("class") == "SUBQUERY" or node.get("function_name") in VOLATILE:
            return None
    tree = _tree(database, "select 1")
    tree["statements"][0]["node"]["select_list"] = [expression]
    try:
        query = _value(database, "json_deserialize_sql(?)", json.dumps(tree))
        value = _value(database, NUMBERS[column].format(query))
    except duckdb.InterruptException:
        raise
    except duckdb.Error:  # The statement itself reports it.
        return None
    return value if value is not None and abs(value) < 2**53 else None
