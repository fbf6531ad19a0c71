"""Values that come from variables and files, through Kafka's config providers."""

import pytest

from odradek.core.config.setting import ConfigError
from odradek.io.broker.serve import options, properties_of
from odradek.io.broker.startup.providers import DIRECTORY, ENVIRONMENT, FILE, resolved
from odradek.io.cli.shared.configured import NodeFile

PROVIDERS = {
    "config.providers": "env, file,dir,vault",
    "config.providers.env.class": ENVIRONMENT,
    "config.providers.env.param.allowlist.pattern": "MY_.*",
    "config.providers.file.class": FILE,
    "config.providers.dir.class": DIRECTORY,
    "config.providers.vault.class": "com.example.Vault",
}


def test_references_are_replaced_once_and_other_text_stays(tmp_path):
    (tmp_path / "secrets").write_text("word=${env:MY_A}\n")
    given = {
        "a": "x${env:MY_A}-${env:MY_A}",
        "b": f"${{file:{tmp_path}/secrets:word}}",
        "c": f"${{dir:{tmp_path}:secrets}}",
        "d": "${other:MY_A} ${MY_A}",
    }
    assert resolved(PROVIDERS | given, {"MY_A": "1"}) == {
        "a": "x1-1",
        "b": "${env:MY_A}",
        "c": "word=${env:MY_A}\n",
        "d": given["d"],
    }


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("${env:MY_B}", "not set"),
        ("${env:HOME}", "allowlist.pattern"),
        ("${file:HERE/secrets:other}", "no such key"),
        ("${file:HERE/missing:word}", "No such file"),
        ("${dir:HERE/inner:../secrets}", "allowed.paths"),
        ("${vault:a:b}", "class must be one of"),
    ],
)
def test_a_reference_without_a_value_stops_the_start(tmp_path, text, why):
    (tmp_path / "secrets").write_text("word=s3cret\n")
    given = {"config.providers.dir.param.allowed.paths": f"{tmp_path}/inner", "a": text.replace("HERE", str(tmp_path))}
    with pytest.raises(ConfigError, match=why) as caught:
        resolved(PROVIDERS | given, {"HOME": "s3cret"})
    assert caught.value.name == "a"
    assert "s3cret" not in caught.value.message


def test_serve_and_format_read_a_file_alike(tmp_path, monkeypatch):
    monkeypatch.setenv("MY_ID", "7")
    path = tmp_path / "server.properties"
    path.write_text("".join(f"{name}={text}\n" for name, text in PROVIDERS.items()) + "node.id=${env:MY_ID}\n")
    assert properties_of(options([f"--config={path}"])) == {"node.id": "7"}
    assert NodeFile(str(path)).storage().node_id == 7
