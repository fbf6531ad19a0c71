"""The choice of a decoder, the detection of schemas, and what `consume` and `produce` report."""

import html
import json
import re
import struct
from contextlib import ExitStack
from functools import partial
from uuid import UUID

import pytest

from odradek.io.client import Client
from odradek.io.tools.values.decoders import Decoders
from odradek.io.tools.values.encoders import encode
from odradek.io.tools.values.model import Part, Undecodable, Unencodable
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.decoding import MISSES_MAX, Decoder
from odradek.io.web.registry.encoding import Encoder
from odradek.io.web.site import Site, bound
from tests.io.web.console.console_scene import ask
from tests.io.web.registry.schema_kit import Machine, client_of, field, record

ORDER = record(field("total", "long"), name="Order")
ID = UUID(int=2**127 + 5)
ENVELOPE = (
    'syntax = "proto3"; import "google/protobuf/any.proto"; message E { int32 id = 1; google.protobuf.Any a = 2; }'
)
COMMIT_KEY = b"\0\1" + b"\0\1g" + b"\0\1t" + struct.pack(">i", 3)
COMMIT = struct.pack(">hqih", 3, 42, -1, 0) + struct.pack(">q", 1000)


def long(number):
    return struct.pack(">q", number)


@pytest.mark.parametrize(
    ("name", "data", "text"),
    [
        ("short", b"\xff\xfe", "-2"),
        ("int", b"\0\0\1\0", "256"),
        ("long", long(2**63 - 1), "9223372036854775807"),
        ("float", struct.pack(">f", 0.1), "0.1"),
        ("double", struct.pack(">d", float("-inf")), "-inf"),
        ("boolean", b"\1", "true"),
        ("uuid", str(ID).encode(), str(ID)),
        ("uuid-bytes", ID.bytes, str(ID)),
        ("hex", b"\0\xff", "00ff"),
        ("time-window", b"a" + long(1000), '{"key": "a", "start": "1970-01-01T00:00:01+00:00"}'),
        (
            "session-window:long",
            long(7) + long(2000) + long(1000),
            '{"key": 7, "start": "1970-01-01T00:00:01+00:00", "end": "1970-01-01T00:00:02+00:00"}',
        ),
        (
            "window-store",
            b"a" + long(0) + b"\0\0\0\2",
            '{"key": "a", "start": "1970-01-01T00:00:00+00:00", "sequence": 2}',
        ),
    ],
)
def test_what_javas_serializers_write_is_printed_and_written_again(name, data, text):
    losses = []

    assert Decoders(key=name).decode(Part("t", True, data), None).text() == text
    assert (encode(name, text.encode(), None, losses), losses) == (data, [])


@pytest.mark.parametrize(
    ("name", "data"), [("long", b"1234"), ("boolean", b"\2"), ("uuid", b"a"), ("time-window", b"plain text")]
)
def test_data_that_does_not_fit_its_decoder_is_rejected(name, data):
    with pytest.raises(Undecodable):
        Decoders(value=name).decode(Part("t", False, data), None)


@pytest.mark.parametrize(
    ("name", "text"), [("int", "2147483648"), ("long", "1.5"), ("float", "1e39"), ("time-window", "{}")]
)
def test_text_that_does_not_fit_its_encoder_is_rejected(name, text):
    with pytest.raises(Unencodable):
        encode(name, text.encode(), None, [])


@pytest.mark.parametrize(
    ("subject", "is_decoded"), [("t-value", False), ("other-value", False), ("t-key", True), ("acme.Order", True)]
)
def test_a_key_of_eight_bytes_is_decoded_only_with_a_schema_that_may_be_for_keys(subject, is_decoded):
    machine = Machine()
    machine.add(subject, ORDER)

    decoded = Decoder(client_of(machine)).detect(Part("t", True, long(25_198_593)))

    assert (decoded and decoded.value) == ({"total": 8192} if is_decoded else None)


def test_many_numeric_keys_do_not_stop_the_decoding_of_values():
    machine = Machine()
    machine.add("t-value", ORDER)
    decoder = Decoder(client_of(machine))

    assert not any(decoder.detect(Part("t", True, long(n << 24))) for n in range(1, 2 * MISSES_MAX))
    assert decoder.detect(Part("t", False, b"\0\0\0\0\1\2")).value == {"total": 1}


def test_a_damaged_key_of_a_topic_with_a_schema_for_keys_is_reported():
    machine = Machine()
    machine.add("t-key", ORDER)

    with pytest.raises(Undecodable, match="does not fit"):
        Decoder(client_of(machine)).detect(Part("t", True, b"\0\0\0\0\1\2\2\2"))


def test_ids_and_references_are_those_of_the_topics_context():
    machine, reference = Machine(), [{"name": "Part", "subject": "part", "version": 1}]
    for context, name in (("", "age"), (":.staging:", "cents")):
        machine.add(f"{context}part", record(field(name), name="Part"))
        machine.add(f"{context}{name}-value", record(field(name, "Part")), references=reference)
    decoder = Decoder(client_of(machine))

    for name in ("age", "cents"):
        data = Encoder(decoder).encode(f"{name}-value", {name: {name: 1}})
        assert (data, decoder.decode(data, topic=name).value) == (b"\0\0\0\0\2\2", {name: {name: 1}})
    with pytest.raises(Unencodable, match="another context"):
        Encoder(decoder, "cents-value").encode("age-value", {"age": {"age": 1}})


@pytest.mark.parametrize(
    ("branches", "data", "shown"),
    [
        (["null", "string", "long"], b"\4\2", 1),
        (["int", "long"], b"\2\2", {"long": 1}),
        (["int", "long"], b"\2\x80\x80\x80\x80\x20", 2**32),
        (["string", "bytes"], b"\2\2a", {"bytes": "YQ=="}),
        ([ORDER, record(field("total", "long"), name="Refund")], b"\2\2", {"Refund": {"total": 1}}),
        ([ORDER, record(field("why", "long"), name="Refund")], b"\2\2", {"why": 1}),
        (["int", "long", {"type": "map", "values": "long"}], b"\2\2", {"@long": 1}),
    ],
)
def test_a_branch_is_named_only_where_encoding_would_choose_another(branches, data, shown):
    machine = Machine()
    machine.add("s", branches)

    assert Decoder(client_of(machine)).decode(b"\0\0\0\0\1" + data).value == shown


def test_a_protobuf_type_is_named_only_where_encoding_would_choose_another():
    machine = Machine()
    types = "".join(f"message {name} {{ int32 {number} = 1; }}" for name, number in ("An", "Bn", "Cm"))
    machine.add("s", f'syntax = "proto3"; {types}', schemaType="PROTOBUF")
    decoder = Decoder(client_of(machine))
    records = [b"\0\0\0\0\1" + positions + b"\x08\1" for positions in (b"\0", b"\2\2", b"\2\4")]

    values = [decoder.decode(data).value for data in records]

    assert values == [{"n": 1}, {"@type": "B", "n": 1}, {"m": 1}]
    assert [Encoder(decoder).encode("s", value) for value in values] == records


def test_keys_and_values_have_their_own_decoders_in_the_commands_and_in_sql(scene, odradek):
    lines = b'{"key": 7, "start": "2026-01-01T00:00:00+00:00"}|40\n{"key": 8, "start": "2026-01-01T00:00:00+00:00"}|2\n'
    odradek.ok(
        "produce", scene.topic, "-K|", "--key-encoder", "time-window:long", "--value-encoder", "long", stdin=lines
    )
    options = ("--key-decoder", "time-window:long", "--value-decoder", "long")

    assert odradek.ok("consume", scene.topic, "-e", "-f", "%k|%v\\n", *options).bytes == lines
    assert scene.rows("select max(_key.key), min(year(_key.start)), sum(_value) from TOPIC", *options) == [
        (8, 2026, 42)
    ]
    assert scene.rows("select sum(_value) from latest('TOPIC', value := 'long')") == [(42,)]
    scene.write(b"100")
    result = scene.sql("select sum(_value) as n from decoded('TOPIC', value := 'long')")
    assert (result.objects, "1 record did not decode" in result.err) == ([{"n": 42}], True)
    assert "is not one of" in scene.sql("from decoded('TOPIC', key := 'lang')").err


def test_a_commit_of_a_group_is_decoded_in_its_topic_and_in_a_copy(scene, odradek):
    scene.write(COMMIT, key=COMMIT_KEY)
    options = ("--key-decoder", "internal", "--value-decoder", "internal")

    key = Decoders().decode(Part("__consumer_offsets", True, COMMIT_KEY), None).value

    assert key == {"type": "OffsetCommit", "group": "g", "topic": "t", "partition": 3}
    assert odradek.ok("consume", scene.topic, "-e", "--json", *options).objects[0]["key"] == key
    assert scene.rows("""select _key->>'group', "offset" from TOPIC""", *options) == [("g", 42)]


def test_what_a_protobuf_schema_does_not_read_is_counted(scene, odradek):
    prefix = scene.register(ENVELOPE, "PROTOBUF") + b"\0"
    scene.write(prefix + b"\x08\1", prefix + b"\x08\2\x48\1", prefix + b"\x08\3\x12\x08\x0a\3x/Y\x12\1\xff")

    result = odradek.ok("consume", scene.topic, "-e", "--decode")
    strict = odradek("consume", scene.topic, "-e", "--decode", "--strict")

    assert result.objects == [{"id": 1}, {"id": 2}, {"id": 3, "a": {"@type": "x/Y", "value": "/w=="}}]
    assert f"1 record lost information ({scene.topic}:0@1): the value: it has the field number 9" in result.err
    assert "field a is an Any of the type Y" in result.err
    assert (strict.code, strict.objects) == (1, [{"id": 1}])
    assert scene.rows("select id from TOPIC where _offset = 2", "--strict") == [(3,)]


def test_produce_counts_what_it_rounds_and_skips_blank_lines(scene, odradek):
    scene.register(record(field("x", "float")))
    lines = b'{"x": 0.1}\r\n\r\n{"x": 16777217}\n \n\n'

    result = odradek.ok("produce", scene.topic, "--encode", stdin=lines)
    strict = odradek("produce", scene.topic, "--encode", "--strict", stdin=lines)

    assert result.err == "Warning: 1 record lost information (line 3): the value: field x is rounded to a float\n"
    assert (strict.code, "line 3: the value: field x is rounded" in strict.err) == (1, True)
    assert [row["x"] for row in odradek.ok("consume", scene.topic, "-e", "--decode").objects] == [0.1, 16777216, 0.1]


@pytest.fixture
def page(scene, at_broker):
    """`page(options)` starts a console, and returns the function that requests its pages about the topic."""
    with ExitStack() as stack:

        def start(**options):
            connect, chosen = partial(Client, at_broker.bootstrap_servers), Options(interval_s=3600, **options)
            site, registry = Site(bound("127.0.0.1:0")), RegistryClient(scene.registry)
            url = stack.enter_context(console(connect, site, chosen, registry)).url
            return lambda path, query="", form=None: ask(f"{url}/{path}?topic={scene.topic}&{query}", form)

        yield start


def test_the_console_shows_keys_with_the_chosen_decoder(scene, page):
    scene.write(COMMIT, key=COMMIT_KEY)
    scene.write(b"v", key=long(1234567))
    get = page()

    assert "as long: 1234567 hex 00 00" in get("messages").text
    assert "1 match" in get("messages", "key_decoder=long&q=key%20=%201234567").text
    assert '"offset": 42' in get("message", "partition=0&offset=0&value_decoder=internal").text


def test_no_decoder_and_no_alias_shows_what_a_mask_hides(scene, page):
    scene.write(scene.register(record(field("pin", "string"))) + b"\x0csecret")
    scene.register(record(field("code", "string", aliases=["pin"])))
    get = page(masks=("pin",))

    listed, queried = get("messages", "value_decoder=hex").text, get("query", f"sql=from+{scene.topic}").text

    assert "••••••" in listed
    assert "••••••" in queried
    assert not re.search(f"secret|{b'secret'.hex()}", listed + queried)
    assert "no decoder" in get("query", f"sql=from+decoded('{scene.topic}',value:='hex')").text


def test_a_message_is_sent_again_as_json_and_keeps_its_bytes_unless_it_is_edited(scene, page, odradek):
    old = scene.register(ORDER) + b"\x0e"
    new = scene.register(record(*ORDER["fields"], field("n", default=0), name="Order"))
    scene.write(old)
    get = page(writable=True)
    body = get("produce", "partition=0&offset=0").body.decode()
    text = html.unescape(re.search(r'<textarea[^>]*name="value"[^>]*>\n?([^<]*)', body)[1])
    original = re.search(r'name="value_original" value="([^"]*)', body)[1]

    for value in (text, '{"total": 8}'):
        assert get("produce", form={"value_as": "schema", "value": value, "value_original": original}).status == 303

    assert json.loads(text) == {"total": 7}
    stored = odradek.ok("consume", scene.topic, "-e", "-f", "%v{hex}\\n").lines
    assert stored[-3:] == [old.hex(), old.hex(), (new + b"\x10\0").hex()]
