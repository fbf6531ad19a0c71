"""These walkthroughs check the wire protocol itself: versions, arbitrary valid requests, and malformed frames."""

from collections.abc import Iterator
from random import Random
from struct import pack
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.types import RELEASE_QUERY, VERSION
from odradek.core.wire import frames, interpret
from odradek.core.wire.envelope import EnvelopeRequest
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.membership import FindCoordinatorRequest
from odradek.core.wire.placement import ListPartitionReassignmentsRequest
from odradek.core.wire.primitives import WireError
from odradek.core.wire.registry import APIS, ApiSchema
from odradek.core.wire.schema import Field, shape
from odradek.core.wire.versions import ApiVersionsRequest
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.messages import BY_NAME
from odradek.sim.plans.plan import QUORUM_PORT
from odradek.sim.walkthroughs.kafka_numbers import PRODUCE_FLEXIBLE_SINCE, PRODUCE_ZSTD_SINCE, TRANSACTION_KEY_TYPE
from odradek.sim.walkthroughs.requests.batches import padded, unsigned_varint
from odradek.sim.walkthroughs.requests.connection import ANY, ReferenceConnection, api_of, tag_section
from odradek.sim.walkthroughs.requests.describing import topic_metadata
from odradek.sim.walkthroughs.requests.modelled import Exchange, ModelledCluster, position
from odradek.sim.walkthroughs.sandbox import Sandbox

STRING_BYTES_MAX: Final = 32_767
TAGS_MAX: Final = 64
TAG_BYTES_MAX: Final = 64 * 1024
MIB: Final = 1024 * 1024
DECODED_BYTES_MAX: Final = 20_000
DECODED_TOPIC_BYTES: Final = 120
"""About this much memory is counted for one topic of a decoded Metadata request."""
UNKNOWN_TAG: Final = 9
UNKNOWN_API: Final = 9999
VARINT_BYTES_MAX: Final = 5
SOFTWARE_NAME_SINCE: Final = 3
ZERO_LEVELS_SINCE: Final = 4
"""These two are the first versions of ApiVersions that name the client's software, and that show a level of 0."""

VALUES: Final[dict[str, tuple[Any, ...]]] = {
    "int8": (-1, 0, 1, 2, 3, 4),
    "int16": (-1, 1, 2, 32_767),
    "uint16": (0, 65_535),
    "int32": (-1, -1, 0, 0, 2, -(1 << 31), (1 << 31) - 1),
    "uint32": (0, (1 << 32) - 1),
    "int64": (-1, 0, 1, -(1 << 63), (1 << 63) - 1),
    "float64": (-1.0, 0.0, 1e9),
    "boolean": (False, True),
    "string": ("", "orders", "orders", "orders", "a", "é" * 63, "n" * 127, "n" * STRING_BYTES_MAX),
    "bytes_": (b"", b"\0\1", bytes(127)),
    "records": (b"", b"x", bytes(127), bytes(16_383)),
    "uuid": (bytes(16), b"an unknown uuid."),
}
"""The values of each type in an arbitrary request. None names the node, or is `acks=0`, which gets no response."""

ALWAYS_DRAWN: Final = (
    ApiKey.PRODUCE,
    ApiKey.FETCH,
    ApiKey.METADATA,
    ApiKey.DESCRIBE_TOPIC_PARTITIONS,
    ApiKey.SYNC_GROUP,
)
"""Together, these requests have tagged fields, nested structures, records, bytes and null values."""


def _arbitrary(kind: type[Any], version: int, rng: Random) -> Any:
    fields = [field for field in shape(kind).fields if field.carried(version)]
    present = [field for field in fields if field.tag is None or rng.random() < 0.7]
    return kind(**{field.name: _arbitrary_value(field, version, rng) for field in present})


def _arbitrary_value(field: Field, version: int, rng: Random) -> Any:
    if field.is_nullable(version) and rng.random() < 0.3:
        return None
    if field.name.endswith("_ms"):
        return rng.choice([-1, 0, 10])
    if field.kind == "nested":
        return _arbitrary(field.of, version, rng)
    if field.kind != "array":
        return rng.choice(VALUES[field.kind])
    if isinstance(field.of, type):
        return tuple(_arbitrary(field.of, version, rng) for _ in range(rng.choice([0, 1, 1, 2])))
    return tuple(_arbitrary_value(field.of(), version, rng) for _ in range(rng.choice([0, 1, 2, 8, 9])))


class WrongLengthWriter(interpret.Writer):
    """This encoder makes the length with the number `wrong` invalid, counted from 0. It counts all in `lengths`."""

    def __init__(self, api: ApiSchema, version: int, wrong: int, rng: Random) -> None:
        super().__init__(version, api.is_flexible(version))
        self.wrong = wrong
        self.rng = rng
        self.lengths = 0

    def length(self, field: Field, size: int) -> bytes:
        self.lengths += 1
        if self.lengths - 1 != self.wrong:
            return super().length(field, size)
        if size == 0 and not field.is_nullable(self.version):
            return super().length(field, -1)
        if self.flexible:
            return self.rng.choice(
                [padded(super().length(field, size), VARINT_BYTES_MAX + 1), unsigned_varint((1 << 32) - 1)]
            )
        return super().length(field, -2 if field.kind == "string" or size <= 0 else (1 << 31) - 1)


def _expect_malformed(model: ModelledCluster, frame: bytes, case: str) -> None:
    client = model.connect()
    client.send_frame(frame)
    client.expect_closed(case)


def _check_arbitrary_request(model: ModelledCluster, api: ApiSchema, version: int) -> None:
    """The client uses the codec of Odradek's own clients beside the reference codec, and both must agree."""
    sandbox = model.sandbox
    rng = sandbox.rng
    what = f"version {version} of {api.name}"
    request = _arbitrary(api.request, version, rng)
    counting = WrongLengthWriter(api, version, -1, rng)
    body = counting.struct(request)
    header = pack(">hhih", api.key, version, 0, -1) + (tag_section() if api.is_flexible(version) else b"")
    frame = frames.payload(frames.encode_request(api.key, version, 0, None, request))
    sandbox.expect(f"the bytes of {what}", frame, header + body)
    decoded = frames.decode_request(memoryview(frame)).body
    sandbox.expect(f"what a node reads of {what}", decoded, interpret.read(api.request, version, body)[0])

    # A request that is cut short or has an impossible length closes its connection.
    malformed = [body[:size] for size in (len(body) - 1, rng.randrange(len(body)))] if body else []
    for wrong in rng.sample(range(counting.lengths), min(counting.lengths, 3)):
        malformed.append(WrongLengthWriter(api, version, wrong, rng).struct(request))
    for damaged in malformed:
        sandbox.require(not _is_readable(api, version, damaged), f"the reference codec reads a malformed {what}")
        _expect_malformed(model, header + damaged, f"{what} with the body {damaged[:200].hex()}")

    # The intact request gets a response, which both codecs read alike.
    client = model.connect()
    client.send(request, version, frame)
    sandbox.run_until(lambda: client.frames or client.closed)
    raw = client.frames[0][0] if client.frames else b""
    response = client.receive()
    sandbox.expect(
        f"the response to {what}", frames.decode_response(api.key, version, memoryview(raw)[4:]), (0, response)
    )
    client.close()


def _is_readable(api: ApiSchema, version: int, body: bytes) -> bool:
    try:
        interpret.read(api.request, version, body)
    except WireError:
        return False
    return True


def advertised_versions_are_served(sandbox: Sandbox) -> None:
    """A request of an advertised version gets a well-formed response, whatever its fields hold. If it is cut short or
    has an impossible length, or if its API or version is not advertised, the connection is closed."""
    rng = sandbox.rng
    model = ModelledCluster(sandbox)
    _check_features(model)
    model.admin.create_topic("orders")
    model.admin.commit("orders", ("orders", 0), 0)
    model.admin.request(FindCoordinatorRequest(key_type=TRANSACTION_KEY_TYPE, coordinator_keys=("orders",)))
    as_own_command = ApiVersionsRequest(client_software_name="odradek-cli", client_software_version="1")
    advertised = {
        entry.api_key: entry for entry in model.client.check(as_own_command, ANY, SOFTWARE_NAME_SINCE).api_keys
    }
    # The versions just outside of each served range close the connection. Only Produce is advertised from a lower one.
    for key, api in APIS.items():
        entry = advertised.get(key)
        if entry is not None and key != ApiKey.API_VERSIONS:
            sandbox.expect(
                f"the lowest version of {api.name}", entry.min_version, 0 if key == ApiKey.PRODUCE else api.lowest
            )
            for version in (api.lowest - 1, entry.max_version + 1):
                _expect_malformed(
                    model, pack(">hhih", key, version, 0, -1) + bytes(99), f"version {version} of {api.name}"
                )
    # So do an unknown API, a version that is not stable yet, and an API of the controller's listener.
    _expect_malformed(model, pack(">hhih", UNKNOWN_API, 0, 0, -1), "an unknown API")
    for key, version in ((ApiKey.INIT_PRODUCER_ID, 6), (ApiKey.VOTE, 0)):
        _expect_malformed(model, model.client.encode(APIS[key].request(), version), f"version {version} of {key.name}")
    # Arbitrary valid requests are served, in the lowest and highest versions of some APIs and in drawn ones.
    versions = [(key, version) for key in ALWAYS_DRAWN for version in (APIS[key].lowest, APIS[key].settled)]
    versions += [
        (key, rng.randint(APIS[key].lowest, advertised[key].max_version)) for key in rng.sample(list(advertised), 35)
    ]
    for key, version in versions * 2:
        _check_arbitrary_request(model, APIS[key], version)


def _tag_sections() -> Iterator[tuple[str, bytes, bool]]:
    """Yield sections of unknown tagged fields: a description, the bytes, and whether they are valid."""
    for count in (TAGS_MAX, TAGS_MAX + 1):
        yield (
            f"{count} tags",
            tag_section(*((tag, b"") for tag in range(UNKNOWN_TAG, UNKNOWN_TAG + count))),
            count == TAGS_MAX,
        )
    for size in (TAG_BYTES_MAX, TAG_BYTES_MAX + 1):  # A field counts two bytes for its tag and its size.
        yield f"{size} bytes of tags", tag_section((UNKNOWN_TAG, bytes(size - 2))), size == TAG_BYTES_MAX
    for tag in (1 << 14, (1 << 32) - 1, 1 << 32):
        yield f"the tag {tag}", tag_section((tag, b"x")), tag < 1 << 32
    yield "a repeated tag", tag_section((UNKNOWN_TAG, b""), (UNKNOWN_TAG, b"")), False
    yield "descending tags", tag_section((UNKNOWN_TAG + 1, b""), (UNKNOWN_TAG, b"")), False
    yield "a tag beyond the end", tag_section((UNKNOWN_TAG, bytes(999)))[:9], False
    for size in (VARINT_BYTES_MAX, VARINT_BYTES_MAX + 1):
        yield f"a count of {size} bytes", padded(b"\0", size), size == VARINT_BYTES_MAX


def _check_frame(model: ModelledCluster, exchange: Exchange, frame: bytes, case: str, is_valid: bool) -> None:
    """Send another encoding of a request as the first frame of a connection."""
    if is_valid:
        client = model.connect()
        client.send(exchange.request, exchange.version, frame)
        client.expect(exchange.response, after_ms=0, case=f"a request with {case}")
    else:
        _expect_malformed(model, frame, f"a request with {case}")


def _check_headers_and_tags(model: ModelledCluster) -> None:
    """Tags, strings and client ids are served up to their bounds. A frame beyond one, or cut short, is malformed."""
    version = BY_NAME
    fetch = model.fetch([position(("orders", 0), 0)], version)
    for exchange in (topic_metadata(model, ["orders"], version), fetch):
        start = pack(">hhi", api_of(exchange.request).key, version, 0)
        header = start + b"\0\1c"
        body = interpret.write(exchange.request, version)
        frame = header + tag_section() + body
        for case, section, is_valid in _tag_sections():
            _check_frame(model, exchange, header + section + body, f"{case} in the header", is_valid)
            _check_frame(model, exchange, frame[:-1] + section, f"{case} at the end", is_valid)
        _check_frame(model, exchange, frame + b"more", "bytes after its end", is_valid=True)
        for size in range(len(frame)):
            _expect_malformed(model, frame[:size], f"the first {size} bytes of a request")
        _expect_malformed(model, header + b"\x80", "a header that ends in its tags")
    # The content of a known tagged field, here the cluster id, must fill that field exactly.
    for cluster_id, is_valid in ((b"\2c", True), (b"\0", True), (b"\2c\0", False), (b"\3c", False)):
        section = tag_section((0, cluster_id), (UNKNOWN_TAG, b""))
        is_readable = _is_readable(APIS[ApiKey.FETCH], version, body[:-1] + section)
        model.sandbox.expect(f"the reference codec reads the tagged field {cluster_id!r}", is_readable, is_valid)
        _check_frame(model, fetch, frame[:-1] + section, f"the tagged field {cluster_id!r}", is_valid)
    # A string may have `STRING_BYTES_MAX` bytes, although a flexible version could encode a longer one.
    for size in (STRING_BYTES_MAX, STRING_BYTES_MAX + 1):
        rack = unsigned_varint(size + 1) + b"r" * size
        _check_frame(
            model, fetch, frame[:-2] + rack + tag_section(), f"a string of {size} bytes", size == STRING_BYTES_MAX
        )
    # A client id may be null or no valid text, but its length must be right.
    empty = Exchange(ApiVersionsRequest(), ANY, version=0)
    for client_id, is_valid in ((b"\xff\xff", True), (b"\xff\xfe", False), (b"\0\2c", False), (b"\0\1\xff", True)):
        _check_frame(
            model, empty, pack(">hhi", ApiKey.API_VERSIONS, 0, 0) + client_id, f"the client id {client_id!r}", is_valid
        )


def _check_decoded_size(model: ModelledCluster) -> None:
    """A frame may decode to `DECODED_BYTES_MAX`, and to 8 more bytes for each of its own. A frame above 1 MiB is
    allowed only `DECODED_BYTES_MAX`, and a little for each partition of the cluster."""
    few = DECODED_BYTES_MAX * 3 // 5 // DECODED_TOPIC_BYTES
    many = 4 * few
    for count, size, is_valid in (
        (few, 0, True),
        (many, 0, False),
        (many, MIB, True),
        (many, MIB + 1, False),
        (few, MIB + 1, True),
    ):
        exchange = topic_metadata(model, [""] * count, version=1)
        frame = model.connect().encode(exchange.request, version=1).ljust(size, b"\0")
        _check_frame(model, exchange, frame, f"{count} topics in {len(frame)} bytes", is_valid)


def _check_cut_produce(model: ModelledCluster, partition: NamedPartition) -> None:
    """A Produce that resembles an earlier one of its connection is checked as strictly. Nothing after it is served."""
    batch = model.new_batch()
    for version in (PRODUCE_ZSTD_SINCE, PRODUCE_FLEXIBLE_SINCE):
        for damage in range(3):
            client = model.connect()
            exchange = model.append(partition, batch, version=version)
            client.check(*exchange)
            frame = client.encode(exchange.request, version)
            wrong_tags = frame[:-1] + b"\1" if version == PRODUCE_FLEXIBLE_SINCE else b""
            client.send_frame((frame[:-1], frame[:20], wrong_tags)[damage])
            client.send_frame(frame)
            client.expect_closed("a malformed Produce")


def _check_embedded_structure(model: ModelledCluster) -> None:
    """The principal in an Envelope (KIP-590) must fill its field exactly, although a request may have bytes after its
    end. The records of the metadata log and of the internal topics are read by the same decoder."""
    controller = ReferenceConnection(model.cluster, port=QUORUM_PORT)
    forwarded = controller.encode(ListPartitionReassignmentsRequest(), version=0)
    principal = b"\0\0" + b"\5User" + b"\6alice" + b"\0" + tag_section()
    cases = {principal: True, principal + b"\0": False, principal * 2: False}
    cases |= {principal[:size]: False for size in range(len(principal))}
    for data, is_valid in cases.items():
        envelope = EnvelopeRequest(request_data=forwarded, request_principal=data, client_host_address=bytes(4))
        error = ErrorCode.NONE if is_valid else ErrorCode.PRINCIPAL_DESERIALIZATION_FAILURE
        model.sandbox.expect(
            f"the error for the principal {data!r}", controller.check(envelope, ANY, version=0).error_code, error
        )


def malformed_frames_close_connections(sandbox: Sandbox) -> None:
    """A frame within the bounds on tags, strings and decoded size is served. One beyond them, or cut short at any byte,
    closes its own connection, and changes nothing."""
    model = ModelledCluster(
        sandbox, limits={"decoded_bytes_floor": DECODED_BYTES_MAX, "decoded_bytes_max": DECODED_BYTES_MAX}
    )
    (partition,) = model.create_topic("orders")
    _check_cut_produce(model, partition)
    _check_headers_and_tags(model)
    _check_decoded_size(model)
    _check_embedded_structure(model)
    model.check_logs()


def _check_features(model: ModelledCluster) -> None:
    """ApiVersions shows each feature in the versions that can read it, and the release only to a tool that asks."""
    sandbox = model.sandbox
    request = ApiVersionsRequest(client_software_name="app", client_software_version="1")
    old, new = (model.client.check(request, ANY, version) for version in (ZERO_LEVELS_SINCE - 1, ZERO_LEVELS_SINCE))
    supported = {feature.name: feature for feature in new.supported_features}
    readable = [feature for feature in supported.values() if feature.min_version > 0]
    sandbox.expect("the features for version 3 (KAFKA-17011)", list(old.supported_features), readable)
    for feature in new.finalized_features:
        known = supported.get(feature.name)
        is_supported = known is not None and max(1, known.min_version) <= feature.max_version_level <= known.max_version
        sandbox.require(is_supported, f"{feature} is finalized, but the node supports {known}")
    sandbox.require("kraft.version" in supported, "version 4 does not show a feature whose levels begin at 0")
    request.client_software_name = RELEASE_QUERY
    names = [feature.name for feature in model.client.check(request, ANY, ZERO_LEVELS_SINCE).supported_features]
    sandbox.expect(
        "the features for a tool that requests the release", names, [*supported, f"{RELEASE_QUERY}={VERSION}"]
    )
