"""The secrets of a program are hidden in its settings, and in every text that repeats them."""

import json
import shlex
from io import StringIO
from urllib.parse import quote, quote_plus

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.io.base.masking import MASK, TEXT_MAX, Secrets, secrets_in_command
from odradek.io.broker.logs.notes import Notes

SECRET = "Zq7xW9vK"


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *((name, "{}") for name in ("database.password", "aws.secret.access.key", "snowflake.private.key", "apiKey")),
        ("basic.auth.user.info", "ann:{}"),
        ("consumer.override.sasl.jaas.config", 'a.PlainLoginModule required username="ann" password="{}";'),
        ("keyfile", '{{"type": "account", "private_key": "-----BEGIN\\nAAAA\\n{}\\nEND-----"}}'),
        ("headers", "Authorization: Bearer {}"),
        ("connection.uri", "mongodb://ann:{}@one:27017,two:27017/shop"),
        ("connection.uri", "amqp://ann:p@/{}@rabbit/"),
        ("connection.url", "jdbc:sqlserver://db;user=ann;password={{a;{}}};encrypt=true"),
        ("connection.url", "jdbc:oracle:thin:ann/{}@db:1521/shop"),
        ("http.url", "https://example.com/in?id=1&key={}"),
        ("http.url", "https://{}@example.com/in"),
        ("http.url", "https://example.com/api/in?code={}"),
        ("http.url", "https://hooks.example.com/services/T01/B02/{}"),
        ("http.url", "https://example.com/api/webhooks/12/{}"),
        ("http.headers.additional", "X-Shop:{}"),
        ("REDIS_AUTH", "{}"),
        ("body", '{{"user": "ann", "client_secret": "a {}"}}'),
        ("store", "Endpoint=sb://bus/;SharedAccessKey={}"),
        ("database.password", "${{env:A}}{}"),
    ],
)
def test_a_secret_is_hidden_in_its_setting_and_in_an_error(name, value):
    value = value.format(SECRET)
    secrets = Secrets({name: value})

    assert SECRET not in secrets.setting(name, value)
    assert SECRET not in secrets.hidden_in(f"Invalid value {value} for {name}")
    assert secrets.hidden_in(f"No value for '{SECRET}'.") == f"No value for '{MASK}'."


def test_ordinary_settings_and_references_to_secrets_are_shown():
    settings = {
        "key.converter.schemas.enable": "true",
        "message.key.columns": "orders:id",
        "connection.url": "jdbc:postgresql://db:5432/shop?ssl=true",
        "database.password": "${file:/etc/db.properties:password}",
    }
    secrets = Secrets(settings | {"token.refresh": "true", "empty.password": ""})

    assert {name: secrets.setting(name, value) for name, value in settings.items()} == settings


def test_a_short_secret_is_hidden_only_as_a_word():
    assert Secrets({"password": "a"}).hidden_in("a bad password (a)") == f"{MASK} bad password ({MASK})"


def test_an_unknown_password_is_hidden_where_credentials_stand():
    assert SECRET not in Secrets({}).hidden_in(f"jdbc:mysql://ann:{SECRET}@db, password={SECRET}")


@given(
    st.text(max_size=300).map(lambda text: f"{SECRET}{text}{SECRET}"),
    st.sampled_from([str, quote_plus, lambda text: quote(text, safe=""), lambda text: json.dumps(text)[1:-1]]),
    st.sampled_from([0, 50, TEXT_MAX - 5]),
)
def test_no_spelling_of_a_secret_is_left_even_where_the_text_is_cut(secret, spell, position):
    before = "." * position

    hidden = Secrets({"password": secret}).hidden_in(f"{before}{spell(secret)}.")

    assert hidden.rstrip(". …").lstrip(".") == MASK


@pytest.mark.parametrize("url", ["https://ann:{}@example.com/in", "https://{}@example.com/in"])
def test_a_token_of_any_length_in_a_url_is_hidden(url):
    value = url.format(SECRET * 1000)

    assert Secrets({"http.url": value}).setting("http.url", value) == url.format(MASK)


def test_the_secrets_of_a_command_are_hidden_and_a_record_stays():
    words = ["serve", "--token", "one-1", "-Ddb.password=it's-2", "--url=redis://:three-3@cache", "--port", "8080"]
    record = '{"token": "of-a-record"}'

    hidden = Secrets({}, known=secrets_in_command(words)).known_hidden_in(f"{shlex.join(words)} {record}")

    assert hidden == f"serve --token {MASK} '-Ddb.password={MASK}' --url=redis://:{MASK}@cache --port 8080 {record}"


@pytest.mark.parametrize("command", ["serve -db-password {}", "curl -u ann:{}", "DSN=ann:{}@tcp(db:3306)/shop"])
def test_the_secrets_of_go_programs_and_of_curl_are_found(command):
    assert list(secrets_in_command(command.format("made-up").split())) == ["made-up"]


def test_the_log_of_a_node_has_no_password_of_a_url():
    log = StringIO()

    Notes(log, "info", "text").tell("it has failed", why=f"no response from https://ann:{SECRET}@bucket/a?sig={SECRET}")

    assert SECRET not in log.getvalue()
    assert "@bucket/a" in log.getvalue()
