"""Java's .properties syntax."""

import pytest

from odradek.io.base.properties import BadProperties, parse, read_properties

CASES = [
    ("a=b", {"a": "b"}),
    ("a:b", {"a": "b"}),
    ("a b", {"a": "b"}),
    ("  a \t =  b  ", {"a": "b  "}),
    ("a", {"a": ""}),
    ("a=b=c:d e", {"a": "b=c:d e"}),
    ("a = = b", {"a": "= b"}),
    ("# comment\n! comment\n\n  # comment\na=b # not one", {"a": "b # not one"}),
    ("a=b\\\n   c\\\n\td", {"a": "bcd"}),
    ("a=b\\\\\nc=d", {"a": "b\\", "c": "d"}),
    ("a=b\\\n# no comment in a continued line", {"a": "b# no comment in a continued line"}),
    ("a=1\r\nb=2\rc=3", {"a": "1", "b": "2", "c": "3"}),
    ("a\\ b\\=c\\:d=e", {"a b=c:d": "e"}),
    ("a=\\t\\n\\u00e4\\q\\\\", {"a": "\t\nä" + "q\\"}),
    ("a=1\na=2", {"a": "2"}),
    ("a=b\\", {"a": "b"}),
    ("listeners=PLAINTEXT://127.0.0.1:9092", {"listeners": "PLAINTEXT://127.0.0.1:9092"}),
]


@pytest.mark.parametrize(("text", "properties"), CASES)
def test_a_text_is_read_as_java_reads_it(text, properties):
    assert parse(text) == properties


@pytest.mark.parametrize("text", ["a=\\u12", "a=\\u12g4", "a=\\u"])
def test_a_unicode_escape_needs_four_digits(text):
    with pytest.raises(BadProperties, match="four hexadecimal digits"):
        parse(text)


SAVED = "# gespeichert\nbroker.rack=Küche\nlog.dirs=/data\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_a_file_is_read_however_an_editor_saves_it(tmp_path, encoding, end):
    path = tmp_path / "server.properties"
    path.write_bytes(SAVED.replace("\n", end).encode(encoding))

    assert read_properties(str(path)) == {"broker.rack": "Küche", "log.dirs": "/data"}


def test_a_file_that_is_not_what_its_mark_says_is_refused_by_name(tmp_path):
    path = tmp_path / "server.properties"
    path.write_bytes(b"\xef\xbb\xbfa=\xff")

    with pytest.raises(BadProperties, match=r"server\.properties is not UTF-8"):
        read_properties(str(path))


def test_a_file_that_is_too_large_is_refused(tmp_path):
    path = tmp_path / "server.properties"
    path.write_bytes(b"#" * ((1 << 20) + 1))

    with pytest.raises(BadProperties, match="larger than"):
        read_properties(str(path))


@pytest.mark.parametrize(
    "block",
    [
        "key=-----BEGIN PRIVATE KEY-----\nMADE+UP/\nMADEUP==\n-----END PRIVATE KEY-----",
        "key=-----BEGIN PRIVATE KEY-----\nMADE+UP/ \\\nMADEUP== \\\n-----END PRIVATE KEY-----",
        "key=\n-----BEGIN PRIVATE KEY-----\n  MADEUP=\n  -----END PRIVATE KEY-----",
        "#key=-----BEGIN PRIVATE KEY-----\nMADEUP==\n-----END PRIVATE KEY-----",
    ],
)
def test_no_line_of_a_pem_block_without_backslashes_becomes_a_name(block):
    properties = parse(f"before=a\n{block}\nafter=b\n")

    assert not [name for name in properties if "MADE" in name]
    assert (properties["before"], properties["-----END"], properties["after"]) == ("a", "PRIVATE KEY-----", "b")


def test_a_pem_block_with_backslashes_is_one_value():
    text = "key=-----BEGIN A----- \\\n  B== \\\n  -----END A-----"

    assert parse(text) == {"key": "-----BEGIN A----- B== -----END A-----"}


def test_a_bad_escape_is_reported_by_the_name_and_not_by_the_value():
    with pytest.raises(BadProperties, match=r"'ssl\.key\.password'") as refusal:
        parse("ssl.key.password=a\\uMADEUP")

    assert "MADE" not in str(refusal.value)
