"""`odradek schema`, and HTTP as curl sends it, against the fixture `schema_registry`."""

import json
from pathlib import Path

import pytest

from odradek.io.main import main
from odradek.io.testing import held_port
from odradek.io.web.registry import client
from tests.io.web.registry.schema_kit import field, numbered, record


@pytest.fixture
def schema(schema_registry, tmp_path, monkeypatch, capfd):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("ODRADEK_REGISTRY", schema_registry.url)
    Path("old.avsc").write_text(json.dumps(record(field("a"))))
    Path("new.avsc").write_text(json.dumps(record(field("a", "long"))))
    Path("bad.avsc").write_text(json.dumps(record(field("a", "string"), field("b"))))

    def run(line):
        return main(["schema", *line.split()]), "".join(capfd.readouterr())

    return run


def test_a_schema_is_registered_listed_and_shown(schema):
    assert "which has no versions yet" in schema("check cli old.avsc")[1]
    first = json.loads(schema("register cli old.avsc --json")[1])
    assert schema("register cli old.avsc") == (0, f"cli: already registered as version 1, id {first['id']}\n")
    assert schema("register cli new.avsc")[1].startswith("cli: registered as version 2")
    assert ["cli", "2"] in [line.split()[:2] for line in schema("list")[1].splitlines()]
    assert [row["version"] for row in json.loads(schema("list cli --json")[1])] == [1, 2]
    shown = json.dumps(record(field("a")), indent=2) + "\n"
    assert schema("show cli --version 1") == schema(f"show --id {first['id']}") == (0, shown)


def test_a_breaking_schema_ends_with_1_and_a_list(schema):
    schema("register ci old.avsc")
    assert schema("check ci new.avsc") == (0, "new.avsc is compatible with ci (BACKWARD)\n")
    for line in ("check ci bad.avsc", "register ci bad.avsc", "check bad.avsc --against old.avsc"):
        code, text = schema(line)
        assert (code, [line[:8] for line in text.splitlines()]) == (1, ["bad.avsc", "  - R.a:", "  - R.b:"])
    assert [schema(f"check new.avsc --against old.avsc --level {level}")[0] for level in ("backward", "full")] == [0, 1]
    assert len(json.loads(schema("list ci --json")[1])) == 1


def test_a_file_can_import_another_subject(schema):
    Path("a.proto").write_text("message A {}")
    Path("b").write_text('import "a.proto"; message B { optional A a = 1; }')
    schema("register a.proto a.proto")
    assert "needs a reference" in schema("register importer b")[1]
    assert schema("register importer b --reference a.proto=a.proto")[0] == 0
    assert json.loads(schema("show importer --json")[1])["references"][0]["version"] == 1


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_file_is_the_same_schema_however_it_was_saved(schema, encoding):
    Path("s.json").write_bytes('{"type": "object",\r\n"title": "café"}\r\n'.encode(encoding))
    assert "version 1," in schema("register saved s.json")[1]
    assert "café" in schema("show saved")[1]


@pytest.mark.parametrize(
    ("line", "content", "code", "why"),
    [
        ("show missing", "", 1, "`odradek schema list`"),
        ("show", "", 2, "either"),
        ("check f", "", 2, "a subject and a file"),
        ("check s nowhere", "", 1, "no such file"),
        ("check s f", " ", 1, "empty"),
        ("check s f", '{\n"a"}', 1, "line 2"),
        ("check s f", '{"type": "string"}', 1, "--type"),
        ("register s f", '{"type": "record"}', 1, "Invalid schema"),
        ("list --registry ftp://u:secret@127.0.0.1", "", 2, "not the URL"),
        ("list --registry-ca f", "x", 1, "PEM"),
    ],
)
def test_a_mistake_is_one_line(schema, line, content, code, why):
    Path("f").write_text(content)
    ended, text = schema(line)
    assert (ended, text.count("\n"), why in text, "secret" in text) == (code, 1, True, False)


def test_a_registry_that_does_not_run_is_named_without_its_password(schema):
    with held_port() as held:
        code, text = schema(f"list --timeout 2 --registry u:secret@127.0.0.1:{held.getsockname()[1]}")
    assert (code, "no answer from the registry at http://127.0.0.1:" in text, "secret" in text) == (1, True, False)


def test_a_list_goes_on_beyond_one_page(schema_registry, monkeypatch):
    monkeypatch.setattr(client, "PAGE", 2)
    registry = client.RegistryClient(schema_registry.url)
    for n in range(5):
        registry.register(f"page-{n}", numbered(n))
    assert [version.subject for version in registry.latest()] == registry.subjects()


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Content-Type": "application/json; charset=utf-8", "Accept": "text/html, */*;q=0.8"}, 200),
        ({"Content-Type": "application/x-www-form-urlencoded"}, 415),
        ({"Accept": "text/html, application/json;q=0"}, 406),
        ({"Content-Length": "3000000"}, 413),
        ({"Origin": "http://other.example"}, 403),
    ],
)
def test_a_refusal_of_http_itself_is_json_too(schema_registry, headers, status):
    reply = client.RegistryClient(schema_registry.url).endpoint.request("POST", "/", b"{}", headers)
    assert reply.status == json.loads(reply.body).get("error_code", 200) == status


def test_a_level_is_set_shown_and_reset(schema):
    assert schema("config levelled --level full") == schema("config levelled") == (0, "levelled: FULL\n")
    assert schema("config") == (0, "the registry: BACKWARD\n")
    for _ in range(2):
        assert schema("config levelled --reset") == (0, "levelled: BACKWARD\n")


def test_an_empty_subject_does_not_set_the_level_of_the_whole_registry(odradek, schema_registry):
    config = ("schema", "config", f"--registry={schema_registry.url}")

    assert "SUBJECT is empty" in odradek(*config, "", "--level=none").err
    assert odradek.ok(*config).lines == ["the registry: BACKWARD"]


def test_the_end_of_compatibility_checks_is_announced(odradek, schema_registry):
    config = ("schema", "config", "unchecked", f"--registry={schema_registry.url}")

    assert "consumers cannot read" in odradek.ok(*config, "--level=none").err
    assert not odradek.ok(*config, "--reset").err


def test_versions_and_subjects_are_deleted_softly_or_permanently(schema, schema_registry):
    for name in ("old", "new"):
        schema(f"register gone {name}.avsc")
    results = {
        "--version latest": "2",
        "--version 2 --permanent": "2 permanently",
        "": "1",
        "--permanent": "1 permanently",
    }
    for options, expected in results.items():
        code, output = schema(f"delete gone {options}")
        result, warning = output.splitlines()
        assert (code, result) == (0, f"gone: deleted version {expected}")
        assert warning.startswith(f"Warning: Registry {schema_registry.url}: ")
        assert ("cannot be undone" in warning) == ("--permanent" in options)
    assert schema("delete gone --permanent")[0] == 1
