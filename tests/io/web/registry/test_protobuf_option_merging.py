"""Normalizing changes the spelling of a Protobuf schema, and never its compiled descriptor."""

from base64 import b64decode
from importlib import import_module
from pathlib import Path
from random import Random

import pytest
from google.protobuf import message_factory, text_format
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from odradek.io.web.registry.formats.proto_options import elements
from tests.io.web.registry.schema_kit import parsed
from tests.io.web.registry.test_protobuf_format import EDITION, RICH, compiled_imports
from tests.io.web.registry.test_protobuf_normalization import UNTIDY, request, with_versions

PLACES = ("File", "Message", "Field", "Oneof", "Enum", "EnumValue", "Service", "Method")
RULES = """syntax = "proto2"; package rules;
import "google/protobuf/descriptor.proto"; import "google/protobuf/any.proto";
enum Level { LOW = 0; HIGH = 1; }
message Rules {
  optional int64 count = 1; optional double ratio = 2; optional string text = 3; optional Level level = 4;
  repeated string names = 5; optional Rules inner = 6; repeated Rules all = 7; optional google.protobuf.Any any = 8;
  extensions 100 to 200;
}
extend Rules { optional Rules more = 100; }
extend google.protobuf.FieldOptions { optional double weight = 5001; repeated string labels = 5002; }
""" + "".join(f"extend google.protobuf.{place}Options {{ optional Rules {place.lower()} = 5000; }}" for place in PLACES)
CONSTANTS = {
    "count": ("0", "-7", "0x1F", "010", "9007199254740993"),
    "ratio": ("1.50", "-0.0", "2.5e-7", "1e20", "inf"),
    "text": ('""', "'a' \"b\"", r'"\né\"}"'),
    "level": ("LOW", "HIGH"),
}
DEPTH_MAX = 3


def draw_statements(random, depth=0):
    """Draw a value of `Rules` as pairs of a path and a value. A path sets no single field twice, as protoc demands."""
    pairs = [([name], random.choice(values)) for name, values in CONSTANTS.items() if random.random() < 0.3]
    pairs += [(["names"], random.choice(('"a"', '"b"'))) for _ in range(random.randrange(3))]
    if depth < DEPTH_MAX:
        pairs += [(["all"], in_braces(draw_statements(random, DEPTH_MAX))) for _ in range(random.randrange(3))]
        for name in ("inner", "(rules.more)"):
            inner = draw_statements(random, depth + 1) if random.random() < 0.6 else []
            pairs += [([name, *path], value) for path, value in inner]
    random.shuffle(pairs)
    return pairs


def in_braces(pairs):
    return "{" + " ".join(f"{name}: {value}" for (name,), value in pairs) + "}"


def draw_schema(random):
    def options(place):
        name = random.choice(("rules.", ".rules.")) + place
        first = [f"({name}) = {{names: ['a', 'a'] all {{}}}}"] if random.random() < 0.3 else []
        return first + [f"({name}).{'.'.join(path)} = {value}" for path, value in draw_statements(random)]

    def statements(place):
        return "".join(f"option {option}; " for option in options(place))

    def bracketed(*options):
        return f"[{', '.join(('deprecated = true', *options))}]"

    scalars = [f"(rules.weight) = {random.choice(CONSTANTS['ratio'])}", '(rules.labels) = "a"', '(rules.labels) = "a"']
    return f"""syntax = "proto3"; package shop; import "rules.proto"; {statements("file")}
    message Order {{
      {statements("message")}
      oneof choice {{ {statements("oneof")} string name = 1 {bracketed(*options("field"), *scalars)}; }}
      map<string, int32> counts = 2 {bracketed(*options("field"))};
    }}
    enum State {{ {statements("enum")} NEW = 0 {bracketed(*options("enumvalue"))}; }}
    service Shop {{ {statements("service")} rpc Get (Order) returns (Order) {{ {statements("method")} }} }}"""


def googles_file(name):
    module = import_module(f"google.{name}_pb2")
    text = Path(module.__file__.replace("_pb2.py", ".proto")).read_text("utf-8")
    return text, tuple(compiled_imports(module.DESCRIPTOR).items())


def compiled(schema):
    """Return the descriptor as text, with decoded custom options, and without the order that normalizing changes."""
    file = FileDescriptorProto.FromString(b64decode(schema.formatted("serialized")))
    file.public_dependency[:] = [sorted(file.dependency).index(file.dependency[n]) for n in file.public_dependency]
    file.dependency.sort()
    for _, element in list(elements(file)):
        for group in ("field", "value", "extension", "extension_range", "reserved_range"):
            if hasattr(element, group):
                getattr(element, group).sort(key=str)
    try:
        with_options = schema.pool.FindMessageTypeByName(FileDescriptorProto.DESCRIPTOR.full_name)
    except KeyError:  # No file declares an option.
        return str(file)
    return text_format.MessageToString(
        message_factory.GetMessageClass(with_options).FromString(file.SerializeToString())
    )


IMPORTS = (("rules.proto", RULES),)
SCHEMAS = {
    **{f"seed {seed}": (draw_schema(Random(seed)), IMPORTS) for seed in range(40)},
    **{name: googles_file(name) for name in ("api.client", "cloud.location.locations", "rpc.error_details")},
    "rules": (RULES, ()),
    "untidy": (UNTIDY.replace('import "confluent/meta.proto"; ', "", 1), ()),
    "rich": (RICH, ()),
    "edition": (EDITION, ()),
    "negative zero": ("message M { optional double d = 1 [default = -0.0]; }", ()),
}


@pytest.mark.parametrize("name", SCHEMAS)
def test_normalizing_keeps_the_compiled_descriptor(name):
    text, imports = SCHEMAS[name]
    original = parsed("PROTOBUF", text, imports)
    normal = parsed("PROTOBUF", original.normalized(), imports)

    assert compiled(normal) == compiled(original)
    assert normal.normalized() == original.normalized()
    if imports is IMPORTS:
        assert "[rules.weight]" in compiled(normal), "the comparison must see custom options"


def with_options(options, package="shop"):
    return f'syntax = "proto3"; package {package}; import "rules.proto"; message M {{ string a = 1 [{options}]; }}'


def normal_options(options, **more):
    """Return the options of the only field in the normal form, on one line."""
    text = parsed("PROTOBUF", with_options(options, **more), IMPORTS).normalized()
    return " ".join(text[text.index("[") + 1 : text.rindex("]")].split())


@pytest.mark.parametrize(
    ("options", "normal"),
    [
        ("(rules.field).inner.count = 1, (rules.field).inner.text = 'x'", '{ inner: { count: 1, text: "x" } }'),
        ("(rules.field).all = {count: 1}, (rules.field).all = {count: 1}", "{ all: [ { count: 1 }, { count: 1 } ] }"),
        ("(rules.field).names = 'b', (rules.field).names = 'a'", '{ names: [ "b", "a" ] }'),
        ("(rules.field).unknown = 1, (rules.field).unknown = 2", "{ unknown: [ 1, 2 ] }"),
        (
            "(rules.field).(rules.more).count = 1, (rules.field).(.rules.more).level = LOW",
            "{ [rules.more]: { count: 1, level: LOW } }",
        ),
        (
            "(rules.field) = {any {[type.googleapis.com/rules.Rules] {count: - 1}}}, (rules.field).count = 2",
            "{ any: { [type.googleapis.com/rules.Rules]: { count: -1 } }, count: 2 }",
        ),
    ],
    ids=["single message", "repeated message", "repeated string", "unknown field", "two spellings", "any"],
)
def test_the_declaration_of_a_field_decides_what_becomes_a_list(options, normal):
    assert normal_options(options) == f"(rules.field) = {normal}"


@pytest.mark.parametrize(("package", "name"), [("shop.rules.v1", ".rules.weight"), ("shop.v1", "rules.weight")])
def test_the_name_of_an_option_keeps_its_dot_only_if_an_inner_package_would_hide_it(package, name):
    assert normal_options("(.rules.weight) = 1", package=package) == f"({name}) = 1"


OWN_RULES = """package shop;

import "google/protobuf/descriptor.proto";

message Text {
  optional uint64 min_len = 1;
  optional uint64 max_len = 2;
}
message Rules {
  optional .shop.Text string = 1;
  repeated string names = 2;
}
message User {
  optional string name = 1 [%s];
}

extend .google.protobuf.FieldOptions {
  optional .shop.Rules rules = 5000;
}
"""
DOTTED = OWN_RULES % "(rules).string.min_len = 1, (rules).string.max_len = 64"
DOTTED_IN_RELEASE_0_9 = (
    OWN_RULES
    % """(shop.rules) = {
    string: [
      {
        min_len: 1
      },
      {
        max_len: 64
      }
    ]
  }"""
)
TWICE = OWN_RULES % '(rules).names = "a", (rules).names = "a"'
TWICE_IN_RELEASE_0_9 = OWN_RULES % '(shop.rules) = {\n    names: "a"\n  }'


@pytest.mark.parametrize(
    ("text", "stored"), [(DOTTED, DOTTED_IN_RELEASE_0_9), (TWICE, TWICE_IN_RELEASE_0_9)], ids=["dotted", "twice"]
)
class TestASchemaThatRelease09HasDamaged:
    def test_its_file_still_has_that_version(self, text, stored):
        api = with_versions(stored)
        api("PUT /mode/old", mode="READONLY")

        assert request(api, "old?normalize=true", text)["id"] == 1
        assert request(api, "old/versions?normalize=true", text)["id"] == 1
        assert api("GET /schemas/ids/1/schema") == stored

    def test_a_new_version_does_not_inherit_the_damage(self, text, stored):
        api = with_versions(stored)
        api("DELETE /subjects/old/versions/1")

        assert {request(api, f"{subject}/versions?normalize=true", text)["id"] for subject in ("old", "new")} == {2}
        assert compiled(parsed("PROTOBUF", api("GET /schemas/ids/2/schema"))) == compiled(parsed("PROTOBUF", text))


def test_a_serializer_finds_the_damaged_version_by_its_compiled_descriptor():
    descriptor = parsed("PROTOBUF", DOTTED).formatted("serialized")
    assert request(with_versions(DOTTED_IN_RELEASE_0_9), "old?normalize=true", descriptor)["id"] == 1


def test_a_schema_with_another_rule_is_not_taken_for_the_damaged_version():
    api = with_versions(DOTTED_IN_RELEASE_0_9)
    assert request(api, "old/versions?normalize=true", DOTTED.replace("= 64", "= 65"))["id"] == 2
