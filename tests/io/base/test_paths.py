"""Only ENOENT and ENOTDIR mean that a path is absent."""

import errno
import os

import pytest

from odradek.io.base import paths
from odradek.io.cli.shared import profile_files
from odradek.io.deploy import DATA, MOUNTED, bitnami, image
from odradek.io.tools.backup.archive import read_manifest

STRICT = (paths.exists, paths.is_file, paths.is_dir, paths.names_in)


@pytest.fixture
def forbid(monkeypatch):
    """Return a function that forbids entering a folder. Its mode would not stop root."""
    real_stat = os.stat

    def forbid(folder):
        def stat(path, **options):
            if str(path).startswith(f"{folder}{os.sep}"):
                raise PermissionError(errno.EACCES, "Permission denied", str(path))
            return real_stat(path, **options)

        monkeypatch.setattr(os, "stat", stat)

    return forbid


def test_files_folders_and_absent_paths_are_told_apart(tmp_path):
    (tmp_path / "file").touch()

    assert [function(tmp_path) for function in STRICT] == [True, False, True, ["file"]]
    assert [function(tmp_path / "file") for function in STRICT] == [True, True, False, []]
    for absent in ("missing", "file/below", "null\0"):
        assert not any(function(tmp_path / absent) for function in STRICT)


@pytest.mark.parametrize("function", [*STRICT, read_manifest])
def test_a_path_in_a_forbidden_folder_is_an_error(tmp_path, forbid, function):
    forbid(tmp_path)

    with pytest.raises(PermissionError):
        function(tmp_path / "inside")


@pytest.mark.parametrize("folder", [os.path.dirname(MOUNTED), bitnami.MOUNTED_CONFIG, DATA])
def test_the_image_does_not_start_without_a_folder_that_it_needs(tmp_path, forbid, folder):
    forbid(tmp_path / folder)

    with pytest.raises(PermissionError):
        image.arguments(tmp_path, {"KAFKA_NODE_ID": "1"})


def test_the_image_starts_beside_a_forbidden_data_directory_that_it_does_not_use(tmp_path, forbid):
    forbid(tmp_path / DATA)

    assert "--env" in image.arguments(tmp_path, {"KAFKA_LOG_DIRS": "/data"})


def test_an_unreadable_home_has_no_profile(tmp_path, monkeypatch):
    (tmp_path / "loop").symlink_to("loop")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "loop"))

    assert (profile_files.current(), profile_files.names()) == (None, [])
