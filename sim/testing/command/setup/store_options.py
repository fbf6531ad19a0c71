"""This module turns the options for stores, and the `stores` of a system file, into store descriptions.

Its functions raise ValueError for options that cannot work.
"""

import shlex
import shutil
from pathlib import Path
from typing import Any, Final

from odradek.sim.service_options import STORE_FIELDS, TABLE
from odradek.sim.testing.command.journeys.rows import NAME_QUOTES
from odradek.sim.testing.command.setup.samples import read_text
from odradek.sim.testing.command.setup.system import System
from odradek.sim.testing.judging.model import InputTable
from odradek.sim.testing.network.addresses import LOCALHOST, parse_endpoint
from odradek.sim.testing.services.stage import PYTHON
from odradek.sim.testing.stores.description import Product, StoreDescription, StoreUrl, by_server, parse_url
from odradek.sim.testing.stores.installation import ServerError
from odradek.sim.testing.stores.server import RECIPES, recipe_for
from odradek.sim.testing.traced.probe import why_impossible

COMMANDS: Final = ("init", "command", "prepare", "dump", "reset")
NO_SCHEMAS: Final = (".sh", ".js", ".gz", ".xz", ".zst")
"""The image of a server would run such files too."""
KNOWN: Final = "postgresql://, redis://, mysql://, mariadb:// and mongodb://"

StoreFields = dict[str, str]
"""The `url` of one store and its `STORE_FIELDS`, as the user has written them. `schema` has a path on each line."""


def stores_of(system: System) -> list[StoreDescription]:
    """Return the stores of a system, and check that this computer can run them."""
    options = system.options
    stores = {name: dict(fields) for name, fields in system.stores.items()}
    for option, product in (("postgres", Product.POSTGRES), ("redis", Product.REDIS)):
        if (url := getattr(options, option)) and parse_url(url).product is not product:
            raise ValueError(f"the URL must look like {product.value}://user:password@host/database, not {url!r}")
    for url in filter(None, (options.postgres, options.redis, *options.store)):
        if all(fields.get("url") != url for fields in stores.values()):
            stores[_name_for(parse_url(url), stores)] = {"url": url}
    for field, option in STORE_FIELDS.items():
        given: dict[str, list[str]] = {}
        for setting in getattr(options, option.replace("-", "_")):
            name, value = _store_and_value(stores, field, f"--{option}", setting)
            given.setdefault(name, []).append(value)
            stores[name][field] = "\n".join(given[name]) if field == "schema" else value
    descriptions = [_description(name, fields, options.real) for name, fields in stores.items()]
    for group in by_server(descriptions):
        _check_server(group, options.real)
    return descriptions


def input_table(destination: str, stores: list[StoreDescription]) -> InputTable:
    """Find the table of `--table`. As in a verdict, its name begins with that of its store if there are several."""
    name = destination.removeprefix(TABLE)
    urls = {store.name: store.url for store in stores if store.url and store.product in NAME_QUOTES}
    if not urls:
        raise ValueError(f"--table {name} needs PostgreSQL, MySQL or MariaDB: give its URL with --store")
    for store, url in urls.items():
        if len(urls) == 1:
            return InputTable(url, name)
        if name.startswith(f"{store}."):
            return InputTable(url, name.removeprefix(f"{store}."))
    raise ValueError(f"--table must say which store it means, as in {min(urls)}.{name}: there are {', '.join(urls)}")


def _name_for(url: StoreUrl, taken: dict[str, StoreFields]) -> str:
    database = url.database if url.database.isidentifier() else ""
    host = url.scheme if url.address.host == LOCALHOST else url.host
    names = (database, host, f"{host}_{len(taken) + 1}")
    return next(name for name in names if name and name not in taken)


def _store_and_value(stores: dict[str, StoreFields], field: str, option: str, setting: str) -> tuple[str, str]:
    """Split `[STORE=]VALUE`. A store can be named by its name or by its host."""
    selector, _, value = setting.partition("=")
    urls = {name: parse_url(fields["url"]) for name, fields in stores.items() if "url" in fields}
    names = [selector] if selector in stores else [name for name, url in urls.items() if url.host == selector]
    if not (names and value):
        value = setting
        names = list(stores)
        if field == "schema":
            names = [name for name, url in urls.items() if url.product in RECIPES]
        elif len(names) > 1:
            names = [name for name, url in urls.items() if url.product is Product.OTHER] or names
    if not names and field == "dump":
        stores["files"] = {}
        names = ["files"]
    if not names:
        raise ValueError(f"{option} prepares the database of --postgres or --store: give its URL")
    if len(names) > 1:
        raise ValueError(f"{option} must say which store it means, as in {names[0]}=...: there are {', '.join(names)}")
    return names[0], value


def _schema(paths: list[str], url: StoreUrl | None) -> str:
    """Return the text of these files. A folder stands for its SQL files in the order of their names, as
    `docker-entrypoint-initdb.d` does in the images of the servers."""
    files: list[Path] = []
    for path in map(Path, paths):
        found = (
            sorted(file for file in path.glob("*") if file.suffix in (".sql", *NO_SCHEMAS)) if path.is_dir() else [path]
        )
        if not found:
            raise ValueError(f"the folder {path} has no file *.sql")
        if path.is_dir() and (other := next((file for file in found if file.suffix in NO_SCHEMAS), None)):
            raise ValueError(f"{other} is no plain SQL: list the files of the schema, and run a script with --migrate")
        files += found
    separator = "\n" if url and url.product is Product.MONGODB else "\n;\n"
    return separator.join(read_text(str(file)) for file in files)


def _description(name: str, fields: StoreFields, is_real: bool) -> StoreDescription:
    url = parse_url(fields["url"]) if "url" in fields else None
    commands: dict[str, Any] = {field: _words(name, field, fields[field]) for field in COMMANDS if field in fields}
    server = parse_endpoint(fields["server"]) if "server" in fields else None
    schema = _schema(fields.get("schema", "").splitlines(), url)
    description = StoreDescription(name, url, schema, server=server, **commands)
    if url is None and (not description.dump or fields.keys() - {"dump", "prepare"}):
        raise ValueError(f"the store {name} needs a url. Only a store in files has none, and just `dump` and `prepare`")
    if (server is None) != (not description.reset):
        advice = "`server` with its HOST:PORT, `reset` with a command that empties it, and a `url` with a free port"
        raise ValueError(f"the store {name} is a running server only with all of these: {advice}")
    if schema and description.product not in RECIPES:
        raise ValueError(f"the store {name} cannot take a schema: give a `prepare` command")
    if server is not None and not is_real:  # The same file then works with and without --real.
        description = description._replace(server=None, reset=())
        if description.product is not Product.OTHER:
            description = description._replace(dump=())
    if description.runs_in_lockstep and (description.init or description.prepare or description.dump):
        raise ValueError(f"the store {name} is read directly: prepare it with a schema or --migrate, or give `command`")
    for field in COMMANDS:
        _check_program(name, field, getattr(description, field))
    return description


def _words(name: str, field: str, command: str) -> tuple[str, ...]:
    try:
        words = shlex.split(command)
    except ValueError as error:
        raise ValueError(f"`{field}` of the store {name} cannot be split into words: {error}") from None
    if not words:
        raise ValueError(f"`{field}` of the store {name} is empty")
    return tuple(words)


def _check_program(name: str, field: str, words: tuple[str, ...]) -> None:
    if words and not ("{" in words[0] or shutil.which(words[0]) or PYTHON.fullmatch(words[0])):
        raise ValueError(f"`{field}` of the store {name}: the program {words[0]} was not found, or is not executable")


def _check_server(group: list[StoreDescription], is_real: bool) -> None:
    first, *others = group
    for other in others:
        if (
            other.product is not first.product
            or other.init
            or other.command
            or other.server not in (None, first.server)
        ):
            text = f"the stores {first.name} and {other.name} have one address, so they are databases of one server"
            raise ValueError(f"{text}: describe that server in {first.name}, or give {other.name} another host")
    if first.runs_in_lockstep:
        return
    if first.url is not None and first.server is None:
        if first.product is Product.OTHER and not first.command:
            raise ValueError(f"the store {first.name} needs a `command` that starts it. Only {KNOWN} need none")
        if is_real and first.command and not any("{port}" in word for word in first.command):
            raise ValueError(f"with --real, the `command` of the store {first.name} must listen at {{port}}")
    if not is_real and (obstacle := why_impossible()):
        raise ValueError(f"the store {first.name} cannot run on simulated time here ({obstacle}): use --real")
    try:
        recipe_for(group).check_installation()
    except ServerError as error:
        raise ValueError(f"the store {first.name}: {error}") from None
