"""Commands that name a configuration as release 0.8.0 did keep working."""

from odradek.specs.checker.earlier_names import MOVED, config_path
from odradek.specs.main import main
from tests.specs.searches import HOME


def test_every_earlier_name_leads_to_a_file():
    assert [name for name in MOVED if not config_path(f"{HOME}/{name}.cfg").exists()] == []


def test_a_check_with_an_earlier_name_finds_the_same_violation(capsys):
    assert main(["check", f"{HOME}/Elr.tla", "--config", f"{HOME}/Elr_R20.cfg"]) == 0
    assert "a violation of CandidateCompleteness: found" in capsys.readouterr().out


def test_a_file_with_an_earlier_name_stands_for_itself(tmp_path):
    (tmp_path / "Elr").mkdir()
    (tmp_path / "Elr/commit_below_min_isr.cfg").touch()
    (tmp_path / "Elr_R20.cfg").touch()

    assert config_path(f"{tmp_path}/Elr_R20.cfg") == tmp_path / "Elr_R20.cfg"


def test_a_missing_file_is_reported_as_it_was_named(tmp_path, capsys):
    assert main(["check", f"{HOME}/Elr.tla", "--config", f"{tmp_path}/Elr_R20.cfg"]) == 2
    assert f"{tmp_path}/Elr_R20.cfg" in capsys.readouterr().err
