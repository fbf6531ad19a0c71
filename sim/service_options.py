"""This module declares the options of `sim service`. It imports nothing, so other commands do not wait for it.

A system file has the same names: an option of the group `SERVICE` is a field of a service there, one of the group
`INPUT` is a field of an input, and every option is also a field at the top of the file.
"""

import argparse
from typing import Final

SERVICE: Final = "the service"
INPUT: Final = "its input"
TABLE: Final = "the table "
"""The beginning of the name by which a verdict knows a table."""
MINUTES_MAX: Final = 1440
RETRIES_MAX: Final = 5
"""With more attempts of 30 s each, a client that waits would look like a stalled service."""
NUMBER_FORMATS: Final = {"short": ">h", "int": ">i", "long": ">q", "float": ">f", "double": ">d"}
"""How Kafka's serializers for Java write each type of number, in the notation of `struct`."""
STORE_FIELDS: Final = {"schema": "schema"} | {
    field: f"store-{field}" for field in ("init", "command", "prepare", "dump", "server", "reset")
}
"""The fields that a store has in a system file besides its URL, each with the option that stands for it."""


class Url(str):
    """This is the value of `--post`. It shares a list with the topics, because `--records` follows their order."""


def add_service_options(command: argparse.ArgumentParser) -> None:
    """Add all options of `sim service` to a parser."""
    command.epilog = "Options marked with + may be repeated.  Exit codes: 0 passed, 2 failed, 3 no verdict."
    _add_service(command.add_argument_group(SERVICE))
    _add_input(command.add_argument_group(INPUT))
    _add_surroundings(command.add_argument_group("what it connects to"))
    _add_verdict(command.add_argument_group("the verdict"))
    _add_runs(command.add_argument_group("the runs"))


def table(text: str) -> str:
    """Parse the value of `--table`. It shares a list with the topics too, none of which has a blank in its name."""
    if not all(text.split(".")):
        raise argparse.ArgumentTypeError(f"{text!r} is no name of a table")
    return TABLE + text.removeprefix("public.")  # PostgreSQL leaves out its default schema.


def count(text: str) -> int:
    """Parse a positive integer."""
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is no number from 1 on")
    return int(text)


def retries(text: str) -> int:
    """Parse the number of times that a request is repeated."""
    if not text.isdecimal() or int(text) > RETRIES_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} is no number from 0 to {RETRIES_MAX}")
    return int(text)


def minutes(text: str) -> float:
    """Parse a number of minutes, which may have a fraction."""
    if not (text.isascii() and text.replace(".", "", 1).isdecimal()) or float(text) > MINUTES_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} is no number from 0 to {MINUTES_MAX}")
    return float(text)


def shard(text: str) -> tuple[int, int]:
    """Parse K/N, the number of a job and the number of all jobs."""
    number, _, total = text.partition("/")
    if not (number.isdecimal() and total.isdecimal() and 1 <= int(number) <= int(total)):
        raise argparse.ArgumentTypeError(f"{text!r} is not K/N with a K from 1 to N, such as 2/3")
    return int(number), int(total)


def _repeated(group: argparse._ArgumentGroup, name: str, metavar: str, about: str) -> None:
    group.add_argument(name, action="append", default=[], metavar=metavar, help=f"+ {about}")


def _add_service(group: argparse._ArgumentGroup) -> None:
    add = group.add_argument
    about = "-- and a command in any language; a Python script, a module, module:function, or a quoted command; or a "
    add("entry_point", nargs="+", metavar="ENTRY_POINT", help=f"{about}.yaml file that describes a whole system")
    add("--instances", type=count, metavar="N", help="processes of the service (aimed runs 1, random seeds 2)")
    about = "a variable; {home} is a new directory, {ca} and {truststore} the TLS authority"
    _repeated(group, "--env", "NAME=VALUE", about)
    add("--working-dir", metavar="DIRECTORY", help="the directory in which it starts (the current one)")
    add("--migrate", metavar="COMMAND", help="a command that runs first, such as 'alembic upgrade head'")


def _add_input(group: argparse._ArgumentGroup) -> None:
    add = group.add_argument
    _repeated(group, "--topic", "TOPIC", "a topic that the service reads")
    about = "+ send the samples to this URL of the service, as HTTP requests"
    add("--post", dest="topic", type=Url, action="append", metavar="URL", help=about)
    about = "+ insert the samples as rows into this table of PostgreSQL or MySQL, such as an outbox that it relays"
    add("--table", dest="topic", type=table, action="append", metavar="TABLE", help=about)
    add("--method", default="POST", choices=("POST", "PUT", "PATCH", "DELETE"), help="the method of --post (POST)")
    about = "how often a client repeats a request that got no response, with the same idempotency key (0)"
    add("--retries", type=retries, default=0, metavar="N", help=about)
    about = "samples for each --topic, --post and --table, as lines or a JSON array; {n}, {uuid} and {time} vary"
    _repeated(group, "--records", "FILE", about)
    add("--count", type=count, metavar="N", help="records for each topic (each sample once; with {n}, 60 and 200)")
    add(
        "--envelope",
        action="store_true",
        help="each sample has a key, a value and headers, as `odradek consume` prints",
    )
    add("--key-separator", metavar="TEXT", help="each line is a key, this text, and a value")
    add("--key-field", metavar="NAME", help="the key is this field of the JSON value, such as customer.id")
    about = "write each {} as Java's serializer of this type does (string)"
    for part in ("key", "value"):
        add(f"--{part}-type", default="string", choices=("string", *NUMBER_FORMATS), help=about.format(part))
    _repeated(group, "--header", "NAME=VALUE", "a header of each record or request; it may contain {n}")
    about = "register this .avsc, .proto or .json file, and encode the keys with it"
    _repeated(group, "--key-schema", "[TOPIC=]FILE", about)
    _repeated(group, "--value-schema", "[TOPIC=]FILE", "the same for the values")


def _add_surroundings(group: argparse._ArgumentGroup) -> None:
    add = group.add_argument
    add("--partitions", type=count, default=3, metavar="N", help="partitions of each topic (3)")
    _repeated(group, "--cluster-address", "HOST:PORT", "a further address of the cluster, besides localhost:9092")
    _repeated(group, "--override", "NAME=VALUE", "a setting of the brokers, such as emulate.kafka=false")
    _repeated(group, "--user", "NAME:PASSWORD", "a user of the cluster for SCRAM; PLAIN accepts any login")

    add("--postgres", metavar="URL", help="serve an empty PostgreSQL database at this URL")
    add("--redis", metavar="URL", help="serve an empty Redis at this URL")
    about = "serve a store at this URL: PostgreSQL, Redis, MySQL, MariaDB, MongoDB, or any with --store-command"
    _repeated(group, "--store", "URL", about)
    _repeated(group, "--schema", "[STORE=]FILE", "SQL, or a folder of it, for a database; STORE is its name or host")
    _repeated(group, "--store-init", "[STORE=]COMMAND", "fills the directory {data} before the first start")
    _repeated(group, "--store-command", "[STORE=]COMMAND", "starts the server at {port}, with its files in {data}")
    _repeated(group, "--store-prepare", "[STORE=]COMMAND", "runs once against the started server")
    _repeated(group, "--store-dump", "[STORE=]COMMAND", "prints the state of the store as JSON lines")
    _repeated(group, "--store-server", "[STORE=]HOST:PORT", "with --real: the running server to which the URL leads")
    _repeated(group, "--store-reset", "[STORE=]COMMAND", "empties that server before each run")

    add("--registry", metavar="URL", help="serve a schema registry at this URL (with a schema, http://localhost:8081)")
    about = "answer the requests below this URL with BODY, @FILE or STATUS:BODY (200:{})"
    _repeated(group, "--http", "URL[=REPLY]", about)
    about = "accept mail at this address, with any login; on the port 465, or after smtps://, clients begin with TLS"
    _repeated(group, "--smtp", "HOST:PORT", about)
    about = "an address at which nothing listens, such as that of a collector of traces"
    _repeated(group, "--refuse", "HOST:PORT", about)


def _add_verdict(group: argparse._ArgumentGroup) -> None:
    add = group.add_argument
    add("--group", help="a consumer group that must commit all input (the groups that it uses)")
    about = "a topic, table, key or route that it must write, and that must be checked; * stands for any text"
    _repeated(group, "--output", "TARGET", about)
    _repeated(group, "--dead-letters", "TARGET", "where it puts inputs that it gives up on; a topic is created")
    _repeated(group, "--bookkeeping", "TARGET", "what it keeps for itself, such as a cache; differences are only noted")
    _repeated(
        group,
        "--ignore",
        "TARGET",
        "what is not compared at all; 'group NAME' need not commit, 'service NAME' may idle",
    )
    add("--strict", action="store_true", help="also fail for a new outcome, a wrong order or a race")
    add("--approve", action="store_true", help="write all outcomes but losses to a file; with it, any other one fails")
    add("--approved-file", metavar="FILE", help="that file (NAME.outcomes, after the system file or the service)")
    add("--exactly-once", action="store_true", help="fail if an input has an effect twice")
    add("--junit", metavar="FILE", help="write the results as JUnit XML")


def _add_runs(group: argparse._ArgumentGroup) -> None:
    add = group.add_argument
    about = "after the first verdict, run random seeds for this long; 0 for none (2, unless --seeds is given)"
    add("--minutes", type=minutes, metavar="N", help=about)
    add("--seeds", type=count, metavar="COUNT", help="after the first verdict, run the seeds from 0 to COUNT - 1")
    about = "end within this time, such as 2m; if aimed faults are left untried, there is no verdict"
    add("--budget", metavar="DURATION", help=about)
    add("--shard", type=shard, metavar="K/N", help="perform the K-th part of the runs, as one of N jobs in CI")
    add("--seed", type=int, action="append", metavar="N", help="run only this seed; may be repeated")
    about = "inject only this aimed fault, such as 'a kill at commit sent'; the `repeat:` line of a report has it"
    _repeated(group, "--aim", "FAULT", about)
    about = "all, services, calls, bad-input, nodes, databases, none, or kinds (all)"
    add("--faults", default="all", metavar="KIND[,KIND]", help=about)
    add("--seconds", type=count, metavar="N", help="the working time over which input and faults come (5 and 15)")
    add("--nodes", type=count, metavar="N", help="nodes of the cluster (aimed runs 1, random seeds 3)")
    add("--shrink", action="store_true", help="reduce the faults, records and time of a failing seed")
    about = "the longest time for which the service holds back a write (65; with --real 10)"
    add("--quiet-seconds", type=count, metavar="N", help=about)
    add("--shared-files", action="store_true", help="let all runs and instances change your real files, not copies")
    add("--untraced", action="store_true", help="run Python inside the simulator's process: faster, but less faithful")
    add("--real", action="store_true", help="run in real time on real nodes, for systems that cannot trace processes")
