"""Programs that print the exported rows. They run as traced processes, because DuckDB has threads in C."""

import json

import duckdb


def print_parquet(words: list[str]) -> None:
    _print_rows(["lake/?-*.parquet"])


def print_iceberg(words: list[str]) -> None:
    from pyiceberg.catalog import load_catalog  # noqa: PLC0415 - it would slow down each seed of the other row

    tasks = load_catalog().load_table("shop.orders").scan().plan_files()
    _print_rows([task.file.file_path.removeprefix("file://") for task in tasks])


def _print_rows(files: list[str]) -> None:
    query = f"select _offset, n::varchar from read_parquet({files}, union_by_name = true) order by all"
    print(json.dumps(duckdb.connect().execute(query).fetchall()))
