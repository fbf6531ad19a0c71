"""This module is the notation in which messages are declared: one class per message for all of its versions.

A declaration gives the names, types and version ranges of fields; `compile` and `interpret` turn it into bytes.
Invariant: a declaration is cheap: a decorator records the fields, and every function is made on first use.

    @body_of(ApiKey.FETCH)
    class FetchRequest:
        \"\"\"Ask for records.\"\"\"

        replica_id: int = int32(default=-1, until=14)
        topics: tuple[FetchTopic, ...] = array(FetchTopic)
        rack_id: str = string(since=11, ignorable=True)

Every specifier takes these keywords (`array` and `nested` all but the last):

since, until   first and last version that carries the field; by default all versions of the message.
default        value of a field that is not set or not carried; by default 0, "", b"", (), False, sixteen zero bytes.
nullable       True, or the first version, or (first, last): where None may be written.
ignorable      True: a version that does not carry the field drops its value silently.  Otherwise a value that is not
               the default raises `EncodeError` there.
tag, tagged    number of a tagged field, and the first version in which it is tagged; by default all that carry it.
flexible       False: encoded in the old way even in flexible versions (the client id in the request header).

A tagged `nested` field that is absent reads None, whatever Kafka's default is: that is cheap, and easy to test for.
"""

from collections.abc import Callable
from functools import cache
from typing import Any, Final, TypeVar, dataclass_transform

from odradek.core.effects import Chunks
from odradek.core.types import Buffer

Body = TypeVar("Body", covariant=True, default=object)  # noqa: PLC0105 - read in signatures
"""The class of a message. Where an annotation leaves it out, it is `object`, so mypy lets no code read a field.

Generic classes name this variable instead of declaring a parameter, which could not be covariant if they store it."""

Records = Buffer | Chunks | None
"""Record batches: a slice of the frame when decoded; bytes, or chunks that the driver writes, when encoded."""

ZERO_UUID: Final = bytes(16)
INT32_MAX: Final = 0x7FFFFFFF
INT64_MAX: Final = 0x7FFFFFFFFFFFFFFF

NATURAL_DEFAULTS: Final[dict[str, Any]] = {
    "int8": 0,
    "int16": 0,
    "uint16": 0,
    "int32": 0,
    "uint32": 0,
    "int64": 0,
    "float64": 0.0,
    "boolean": False,
    "string": "",
    "bytes_": b"",
    "records": None,
    "uuid": ZERO_UUID,
    "array": (),
    "nested": None,
}
"""The value of a field without `default=`.  A `nested` field is a new instance instead, unless it is tagged or
nullable."""

_ABSENT: Final = object()


class Field:
    """One field of a declared message. `kind` is its wire type, named after the function that declared it, such as
    "int32" or "array". `of` is the element type of an array, or the class of a nested struct."""

    __slots__ = (
        "default",
        "flexible",
        "ignorable",
        "kind",
        "name",
        "nullable",
        "of",
        "since",
        "tag",
        "tagged",
        "until",
    )

    def __init__(
        self,
        kind: str,
        of: Any,
        since: int,
        until: int | None,
        default: Any,
        nullable: bool | int | tuple[int, int],
        ignorable: bool,
        tag: int | None,
        tagged: int,
        flexible: bool,
    ) -> None:
        self.name = ""
        self.kind = kind
        self.of = of
        self.since = since
        self.until = until
        self.default = NATURAL_DEFAULTS[kind] if default is _ABSENT else default
        self.nullable = nullable
        self.ignorable = ignorable
        self.tag = tag
        self.tagged = tagged
        self.flexible = flexible

    def carried(self, version: int) -> bool:
        """Whether this version of the message has the field, tagged or not."""
        return self.since <= version and (self.until is None or version <= self.until)

    def is_tagged(self, version: int) -> bool:
        """Whether the field is in the tag section of this version."""
        return self.tag is not None and version >= self.tagged

    def is_nullable(self, version: int) -> bool:
        """Whether None can be written in this version."""
        nullable = self.nullable
        if nullable is True or nullable is False:
            return nullable
        if isinstance(nullable, tuple):
            return nullable[0] <= version <= nullable[1]
        return version >= nullable


def _specifier(kind: str) -> Callable[..., Any]:
    def specifier(
        *,
        since: int = 0,
        until: int | None = None,
        default: object = _ABSENT,
        nullable: bool | int | tuple[int, int] = False,
        ignorable: bool = False,
        tag: int | None = None,
        tagged: int = 0,
        flexible: bool = True,
    ) -> Any:
        return Field(kind, None, since, until, default, nullable, ignorable, tag, tagged, flexible)

    specifier.__name__ = specifier.__qualname__ = kind
    return specifier


int8 = _specifier("int8")
int16 = _specifier("int16")
uint16 = _specifier("uint16")
int32 = _specifier("int32")
uint32 = _specifier("uint32")
int64 = _specifier("int64")
float64 = _specifier("float64")
boolean = _specifier("boolean")
string = _specifier("string")
bytes_ = _specifier("bytes_")
records = _specifier("records")
uuid = _specifier("uuid")


def array(
    of: type | Callable[..., object],
    *,
    since: int = 0,
    until: int | None = None,
    default: object = _ABSENT,
    nullable: bool | int | tuple[int, int] = False,
    ignorable: bool = False,
    tag: int | None = None,
    tagged: int = 0,
) -> Any:
    """Declare a field that holds a tuple of `of`, which is a `@struct` class or a wire type such as `int32`. The
    encoder accepts a list as well."""
    return Field("array", of, since, until, default, nullable, ignorable, tag, tagged, flexible=True)


def nested(
    of: type,
    *,
    since: int = 0,
    until: int | None = None,
    default: object = _ABSENT,
    nullable: bool | int | tuple[int, int] = False,
    ignorable: bool = False,
    tag: int | None = None,
    tagged: int = 0,
) -> Any:
    """Declare a field that holds one instance of the `@struct` class `of`. A nullable one is preceded on the wire by a
    byte that tells whether it is null (KIP-893)."""
    return Field("nested", of, since, until, default, nullable, ignorable, tag, tagged, flexible=True)


class Shape:
    """The wire description of a declared class, which its decorator stores in `cls.__wire__`.

    `key` is the API key of a request or response, and None for other classes. `flexible` is the first flexible version,
    or None. A struct has the versions of the message that contains it, so its own version range is empty.
    """

    __slots__ = ("fields", "flexible", "key", "name", "versions")

    def __init__(
        self, name: str, fields: tuple[Field, ...], key: int | None, versions: tuple[int, int], flexible: int | None
    ) -> None:
        self.name = name
        self.fields = fields
        self.key = key
        self.versions = versions
        self.flexible = flexible

    def is_flexible(self, version: int) -> bool:
        """Whether this version uses compact lengths and tag sections (KIP-482)."""
        return self.flexible is not None and version >= self.flexible


def _declare[T](
    cls: type[T], key: int | None = None, versions: tuple[int, int] = (0, -1), flexible: int | None = None
) -> type[T]:
    """Build and return the class with `__slots__` that replaces the declared class `cls`."""
    body: dict[str, Any] = {}
    fields = []
    for name, value in cls.__dict__.items():
        if type(value) is Field:
            value.name = name
            fields.append(value)
        elif name not in ("__dict__", "__weakref__"):
            body[name] = value
    body["__slots__"] = tuple([field.name for field in fields])
    body["__wire__"] = Shape(cls.__name__, tuple(fields), key, versions, flexible)
    body["__init__"] = _init
    body["__eq__"] = _eq
    body["__hash__"] = None
    body["__repr__"] = _repr
    return type(cls.__name__, (), body)


@dataclass_transform(kw_only_default=True)
def struct[T](cls: type[T]) -> type[T]:
    """Declare a class as a part of a message. It has the versions of the message that holds it."""
    return _declare(cls)


@dataclass_transform(kw_only_default=True)
def message[T](*, key: int, versions: tuple[int, int], flexible: int | None = None) -> Callable[[type[T]], type[T]]:
    """Declare a class as the body of a request or a response of the API `key`; the ending of the class name says which
    of the two. Declarations use it through `registry.body_of`, which knows the versions of each API."""

    def declare(cls: type[T]) -> type[T]:
        return _declare(cls, key, versions, flexible)

    return declare


@dataclass_transform(kw_only_default=True)
def record[T](*, versions: tuple[int, int], flexible: int | None = None) -> Callable[[type[T]], type[T]]:
    """Declare a class as a structure outside of frames: a key or value of an internal topic, or bytes embedded in a
    message (see `structs`)."""

    def declare(cls: type[T]) -> type[T]:
        return _declare(cls, None, versions, flexible)

    return declare


def shape(cls: Any) -> Shape:
    """Return the wire description (`Shape`) of a class that was declared as a message, record or struct."""
    declared = cls.__wire__
    assert isinstance(declared, Shape)
    return declared


def fresh_default(field: Field) -> Any:
    """The value of a field that is not set."""
    if field.kind == "nested" and field.default is None and field.tag is None and field.nullable is False:
        return field.of()
    return field.default


def _init(self: Any, **values: object) -> None:
    """Stand in for `__init__` until the first construction, which compiles the real one."""
    cls = type(self)
    cls.__init__ = make_init(cls)
    cls.__init__(self, **values)


def maker[**Fields, T](cls: Callable[Fields, T]) -> Callable[Fields, T]:
    """Return a function that takes the same arguments as the class, and builds the same instance in a third of the
    time.

    Calling a class with keywords costs a dict and two calls through C. Use this for the most frequent messages.
    """
    return _maker(cls)


@cache
def _maker(cls: Any) -> Callable[..., Any]:
    return _compiled(cls, "def make(", " self = new(cls)", " return self")


def make_init(cls: type) -> Callable[..., None]:
    """A keyword constructor for a declared class."""
    return _compiled(cls, "def __init__(self, *, " if shape(cls).fields else "def __init__(self", "", "")


def _compiled(cls: Any, head: str, before: str, after: str) -> Callable[..., Any]:
    """Generate a function that takes a keyword argument for each field of `cls`, and sets all fields on `self`."""
    scope: dict[str, Any] = {"new": object.__new__, "cls": cls}
    heads = []
    lines = []
    for field in cls.__wire__.fields:
        name = field.name
        if field.kind == "nested" and fresh_default(field) is not None:
            scope[f"new_{name}"] = field.of
            heads.append(f"{name}=None")
            lines.append(f" self.{name} = new_{name}() if {name} is None else {name}")
        else:
            scope[f"default_{name}"] = field.default
            heads.append(f"{name}=default_{name}")
            lines.append(f" self.{name} = {name}")
    body = [before, *lines, after] if before or lines else [" pass"]
    source = f"{head}{', '.join(heads)}):\n" + "\n".join(filter(None, body))
    exec(compile(source, f"<init of {cls.__name__}>", "exec"), scope)
    function: Callable[..., Any] = scope[head[4 : head.index("(")]]
    return function


def _eq(self: Any, other: Any) -> Any:
    """Stand in for `__eq__` until the first comparison, which compiles the real one."""
    cls = type(self)
    tests = [
        ("same(a.{0}, b.{0})" if field.kind in ("array", "records") else "a.{0} == b.{0}").format(field.name)
        for field in shape(cls).fields
    ]
    source = f"def __eq__(a, b): return ({' and '.join(tests) or True}) if type(b) is type(a) else NotImplemented"
    scope: dict[str, Any] = {"same": _same}
    exec(compile(source, f"<eq of {cls.__name__}>", "exec"), scope)
    cls.__eq__ = scope["__eq__"]
    return cls.__eq__(self, other)


def _same(left: object, right: object) -> bool:
    """Compare two values, treating a list as equal to a tuple with the same elements, because both are encoded
    alike."""
    if isinstance(left, list | tuple) and isinstance(right, list | tuple):
        return len(left) == len(right) and all(map(_same, left, right, strict=True))
    return bool(left == right)


def _repr(self: Any) -> str:
    """Return a repr that shows the fields that differ from their defaults. A bytes value shows only its length, because
    it may be a secret (CVE-2026-33558)."""
    parts = []
    for field in self.__wire__.fields:
        value = getattr(self, field.name)
        if value == fresh_default(field):
            continue
        if isinstance(value, bytes | memoryview) and field.kind != "uuid":
            parts.append(f"{field.name}=<{len(value)} bytes>")
        else:
            parts.append(f"{field.name}={value!r}")
    return f"{type(self).__name__}({', '.join(parts)})"
