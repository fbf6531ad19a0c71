"""This module has the names of the decoders that a user can choose for keys and for values.

It imports nothing else, so that commands can check their options at no cost in start-up time.
"""

AUTO, SCHEMA, RAW, INTERNAL = "auto", "schema", "raw", "internal"
CONNECT = "connect"
NUMBERS = ("short", "int", "long", "float", "double")
SCALARS = ("string", *NUMBERS, "boolean", "uuid", "uuid-bytes", "hex", "base64")
"""The formats that `scalars.py` reads and writes."""
WINDOWS = ("time-window", "session-window", "window-store")
"""The formats of the windowed keys of Kafka Streams, which `windows.py` reads and writes. A suffix, as in
`time-window:long`, names the format of the application's own key, which precedes the times."""

DECODERS = (AUTO, SCHEMA, CONNECT, RAW, *SCALARS, *WINDOWS, INTERNAL)
ENCODERS = (SCHEMA, RAW, *SCALARS, *WINDOWS)
FILE_ENDINGS = (".proto", ".avsc", ".json")
"""A schema file, FILE or FILE:TYPE, is a decoder and an encoder too. Its data has no schema id."""


def checked_name(name: str, choices: tuple[str, ...] = DECODERS) -> str:
    """Return the name unchanged if it names a decoder, or one of `choices`. Raises ValueError."""
    outer, colon, inner = name.partition(":")
    is_known = outer in choices and (not colon or (outer in WINDOWS and inner in (SCHEMA, *SCALARS)))
    if not is_known and not file_in(name):
        raise ValueError(
            f"{name[:40]!r} is not one of {', '.join(choices)}, nor a file that ends with {', '.join(FILE_ENDINGS)}; "
            "a window may name its key, as in time-window:long"
        )
    return name


def window_parts(name: str) -> tuple[str, str] | None:
    """Split the name of a decoder for windowed keys of Kafka Streams, such as `time-window:long`, into the kind of
    window and the format of the application's own key. Return None for the name of any other decoder."""
    outer, _, inner = name.partition(":")
    return (outer, inner or "string") if outer in WINDOWS else None


def needs_schema(name: str) -> bool:
    """Whether the decoder or encoder cannot work without a registry."""
    return name.rpartition(":")[2] == SCHEMA and not file_in(name)


def file_parts(name: str) -> tuple[str, str] | None:
    """Split FILE[:TYPE] into the path and the type, which may be empty. Return None for any other name."""
    if window_parts(name):
        return None
    path, _, type_name = (name, "", "") if name.lower().endswith(FILE_ENDINGS) else name.rpartition(":")
    return (path, type_name) if path.lower().endswith(FILE_ENDINGS) else None


def file_in(name: str) -> str:
    """Return the FILE[:TYPE] that a decoder or encoder needs, also for the key of a window, or ""."""
    inner = window[1] if (window := window_parts(name)) else name
    return inner if file_parts(inner) else ""
