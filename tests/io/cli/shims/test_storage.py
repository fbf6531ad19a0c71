"""`kafka-storage.sh` as start scripts call it.  `tests/jvm/test_settings.py` compares its output with Kafka's."""

import pytest

from odradek.io.shims.tools import main

ID = "-aBcDeFgHiJkLmNoPqRsTw"
NODE = """\
node.id=1
listeners=PLAINTEXT://127.0.0.1:1,CONTROLLER://127.0.0.1:2
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:2
"""


@pytest.fixture
def storage(tmp_path, capsys):
    path = tmp_path / "server.properties"
    path.write_text(f"{NODE}log.dirs={tmp_path}/data\n")

    def run(*words):
        return main(["kafka-storage", *words, "-c", str(path)]), *capsys.readouterr()

    return run


def test_info_fails_until_the_directory_is_formatted(storage, tmp_path):
    assert storage("info") == (1, f"Found problem:\n  {tmp_path}/data does not exist\n\n", "")
    (tmp_path / "data").mkdir()
    assert storage("info")[1].endswith("/data is not formatted.\n\n")

    assert storage("format", "-t", ID)[0] == 0
    code, out, _ = storage("info")
    assert code == 0
    assert f"Found metadata: {{cluster.id={ID}, directory.id=" in out


def test_verbs_and_options_may_be_abbreviated_or_come_from_a_file(storage, tmp_path):
    (tmp_path / "words").write_bytes(f"form\r\n--cluster={ID}\r\n".encode())
    assert storage(f"@{tmp_path}/words")[0] == 0
    assert storage(f"@{tmp_path}/words", "--ignore")[0] == 0

    code, _, err = storage(f"@{tmp_path}/words")
    assert code == 1
    assert "already formatted" in err


def test_a_level_that_the_cluster_will_not_have_is_a_warning(storage):
    assert storage("format", "-g", "-t", ID, "-r", "4.0.1", "-f", "transaction.version=2")[::2] == (0, "")
    code, _, err = storage("format", "-g", "-t", ID, "-r", "3.9", "-f", "transaction.version=0")
    assert code == 0
    assert "metadata.version=21 is ignored" in err
    assert "transaction.version=0 is ignored" in err


@pytest.mark.parametrize(
    ("words", "why"),
    [
        ("-r 2.8", "Unknown metadata.version"),
        ("-f other=1", "Unknown feature"),
        ("-f group.version", "NAME=LEVEL"),
        ("-f transaction.version=3", "not supported"),
        ("-f kraft.version=1", "controller.quorum.voters"),
        ("-r 4.0 -f metadata.version=25", "not both"),
    ],
)
def test_a_level_that_kafka_refuses_is_refused_before_anything_is_written(storage, tmp_path, words, why):
    code, _, err = storage("format", "-t", ID, *words.split())
    assert code == 1
    assert why in err
    assert not (tmp_path / "data").exists()
