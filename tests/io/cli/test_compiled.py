"""Which modules can be compiled, and which builds a node accepts.  With ODRADEK_COMPILED, other tests use a build."""

import os
import re
import subprocess
import sys

import pytest

from odradek.io.broker import compiled
from odradek.io.broker.compiled import MANIFEST, MODULES, ROOT, fingerprint, sources


def odradek(*words, program="odradek.io.main", **variables):
    command = [sys.executable, "-P", "-m", program, *map(str, words)]
    inherited = {name: value for name, value in os.environ.items() if name != "ODRADEK_INTERPRETED"}
    return subprocess.run(command, env=inherited | variables, capture_output=True, text=True, timeout=60, check=False)


def test_a_class_and_its_base_are_both_compiled_or_neither():
    texts = {".".join(path.relative_to(ROOT).with_suffix("").parts): path.read_text("utf-8") for path in sources(ROOT)}
    own = {name: re.findall(r"^class (\w+)", text, re.M) for name, text in texts.items()}
    compiled = {kind for name in MODULES for kind in own[name]}

    for name, text in texts.items():
        bases = set(re.findall(r"^ *class \w+\((\w+)", text, re.M))
        bases -= {"ABC", "Enum", "Exception", "Generic", "Mapping", "NamedTuple", "Protocol", "ValueError", *own[name]}
        if "from odradek.io.testing import Broker" in text:  # This class only has the name of the core's `Broker`.
            bases.discard("Broker")
        assert not (bases - compiled if name in MODULES else bases & compiled), name


@pytest.fixture
def build(tmp_path):
    """A build with the module that all others import.  Its file is source, and prints a line."""
    (tmp_path / "types.py").write_text((ROOT / "core/types.py").read_text("utf-8") + "print('from the build')")
    (tmp_path / MANIFEST).write_text(f"{fingerprint(ROOT)}\nodradek.core.types types.py\n")
    return str(tmp_path)


def test_serve_imports_the_modules_of_a_build(build):
    done = odradek("serve", "--help", ODRADEK_COMPILED=build)

    assert done.stdout.startswith("from the build\nusage: odradek serve")


def test_the_simulator_imports_the_modules_of_a_build(build):
    done = odradek("run", "--help", program="odradek.sim.main", ODRADEK_COMPILED=build)

    assert done.stdout.startswith("from the build\nusage: sim")


def test_the_simulator_says_why_it_does_not_use_a_build(tmp_path):
    done = odradek("replay", tmp_path / "absent.json", program="odradek.sim.main", ODRADEK_COMPILED=str(tmp_path))

    assert done.stderr.startswith(f"sim: {tmp_path} has no readable {MANIFEST}, so the nodes run interpreted\n")


def test_a_build_is_not_mixed_with_a_source_that_was_imported_before(tmp_path):
    finder = compiled.BuildFinder({compiled.__name__: tmp_path / "compiled.so"})

    with pytest.raises(compiled.UnusableBuild, match="was imported before"):
        finder.install()

    assert finder not in sys.meta_path


@pytest.mark.parametrize(
    ("manifest", "why"),
    [(None, "no readable"), ("", "no readable"), ("0\na b", "another version"), ("{}\na b", "files are missing")],
)
def test_serve_refuses_a_build_that_does_not_fit(tmp_path, manifest, why):
    if manifest is not None:
        (tmp_path / MANIFEST).write_text(manifest.format(fingerprint(ROOT)))

    done = odradek("serve", "--help", ODRADEK_COMPILED=str(tmp_path))

    assert (done.returncode, done.stderr.count("\n")) == (1, 1)
    assert why in done.stderr
    assert "odradek compile" in done.stderr


def test_a_source_that_is_not_compiled_changes_the_fingerprint_too(tmp_path):
    (tmp_path / "core").mkdir()
    (tmp_path / "core/types.py").write_text("MS = 1")
    before = fingerprint(tmp_path)

    (tmp_path / "core/types.py").write_text("MS = 2")

    assert fingerprint(tmp_path) != before


@pytest.mark.parametrize("case", ["current", "stale", "turned off"])
def test_the_build_of_a_wheel_is_used_unless_it_is_stale_or_turned_off(tmp_path, monkeypatch, case):
    (tmp_path / "module.so").touch()
    (tmp_path / MANIFEST).write_text(f"{0 if case == 'stale' else fingerprint(ROOT)}\nmodule module.so\n")
    monkeypatch.delenv("ODRADEK_COMPILED", raising=False)
    monkeypatch.setattr(compiled, "PREBUILT", tmp_path)
    monkeypatch.setattr(compiled, "INTERPRETED", case == "turned off")

    assert (compiled.chosen_build() is not None) == (case == "current")


def test_version_shows_that_compiled_code_is_turned_off():
    done = odradek("version", ODRADEK_INTERPRETED="1")

    assert done.stderr == "record kernel: interpreted\nrequest path: interpreted\n"
