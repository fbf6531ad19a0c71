"""A system is what one `sim service` tests: services, topics and inputs, each with its options.

The command line describes a system of one service, and a system file (`system_file.py`) describes any other. Both give
a `System`, so all code after this step is the same for them. The functions raise ValueError for what cannot work.
"""

from argparse import Namespace
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from odradek.sim.testing.command.setup.samples import read_text, samples_in
from odradek.sim.testing.judging.model import Step, Topic
from odradek.sim.testing.reporting.redaction import Redact, redaction

FILE_SUFFIXES: Final = (".yaml", ".yml")
FULL: Final = {"nodes": 3, "instances": 2, "default_count": 200, "seconds": 15}
"""The values of the options that were not given. `default_count` is the `--count` of samples with a placeholder."""


class Source(NamedTuple):
    """A source is one topic, URL or table with the samples that the test sends there."""

    destination: str
    """The name of a topic, a `service_options.Url`, or a result of `service_options.table`."""
    origin: str
    """Where the samples come from, for messages."""
    samples: list[bytes]
    options: Namespace
    """The options that say how samples become records, such as `key_field`."""
    steps: Sequence[Step] = ()
    """The steps of a journey, which take the place of samples. The destination is then the route of the main step."""
    before: Sequence[Step] = ()
    """The steps that run once, and whose cookies and values all requests of this source get."""


class System(NamedTuple):
    """Each namespace here has all options of `sim service`. Those of a service or a source may differ from the rest."""

    options: Namespace
    services: dict[str, Namespace]
    """The services by their names, in the order of their start. An empty name is derived from the command."""
    sources: list[Source]
    topics: dict[str, Topic]
    stores: dict[str, dict[str, str]]
    """The fields of each store in a system file. The options may add to them."""
    before: Sequence[Step] = ()
    """The steps that run once for all sources."""
    env_file: dict[str, str] = {}  # noqa: RUF012 - it is never changed
    """The variables that the system file takes from `.env`. They are treated like those of the shell."""
    name: str = ""
    """The name of the system file without its suffix; empty if there is none."""


def with_defaults(system: System, defaults: dict[str, int]) -> System:
    """Return a system in which the options that were not given have these values."""

    def completed(options: Namespace) -> Namespace:
        missing = {name: value for name, value in defaults.items() if getattr(options, name, None) is None}
        return Namespace(**vars(options) | missing)

    return system._replace(
        options=completed(system.options),
        services={name: completed(options) for name, options in system.services.items()},
        sources=[source._replace(options=completed(source.options)) for source in system.sources],
    )


def redaction_of(system: System) -> Redact:
    """Return the function that masks the secrets among the options of a system."""
    namespaces = [system.options, *system.services.values(), *(source.options for source in system.sources)]
    # `words` is the whole command line, in which `--header` would look like the name of a secret.
    values = [value for options in namespaces for name, value in vars(options).items() if name != "words"]
    values += [list(fields.values()) for fields in system.stores.values()]
    values.append([f"{name}={value}" for name, value in system.env_file.items()])
    texts = [list(map(str, value)) if isinstance(value, list) else [str(value)] for value in values]
    return redaction(texts, [user.partition(":")[2] for options in namespaces for user in options.user])


def system_file_of(options: Namespace) -> str:
    """Return the system file that the command line names in place of a service; empty if it names none."""
    first, *rest = options.entry_point
    return first if not rest and len(first.split()) == 1 and first.lower().endswith(FILE_SUFFIXES) else ""


def system_of(options: Namespace) -> System:
    """Return the system that a command line without a system file describes."""
    return System(options, {"": options}, sources_of(options), {}, {})


def sources_of(options: Namespace) -> list[Source]:
    """Pair each `--topic`, `--post` and `--table` with its `--records`, and read the samples. A file may serve all."""
    destinations: list[str] = list(dict.fromkeys(options.topic))
    if not destinations or not options.records:
        raise ValueError("the service needs input: give --topic TOPIC, --post URL or --table TABLE, and --records FILE")
    paths: list[str] = options.records
    if 1 in (len(destinations), len(paths)):
        paths = paths[-1:] * len(destinations)
    if len(paths) != len(destinations):
        counts = f"{len(paths)} for {len(destinations)}"
        raise ValueError(f"give one --records for each --topic, --post and --table, not {counts}")
    return [Source(name, path, _read_samples(path), options) for name, path in zip(destinations, paths, strict=True)]


def _read_samples(path: str) -> list[bytes]:
    data = read_text(path).encode()
    try:
        samples = samples_in(data)
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None
    if not samples:
        raise ValueError(f"{path} has no record: put one on each line, or all in a JSON array")
    return samples


def assignments(option: str, settings: list[str]) -> Iterator[tuple[str, str]]:
    """Split each `NAME=VALUE` of an option."""
    for setting in settings:
        name, separator, value = setting.partition("=")
        if not (name and separator):
            raise ValueError(f"{option} takes NAME=VALUE, not {setting!r}")
        yield name, value
