"""A directory as an object store, which other processes may change at the same time."""

import os
from unittest.mock import Mock

import pytest

from odradek.core.config.setting import ConfigError
from odradek.core.effects import GetObject, PutObject
from odradek.core.events import DAMAGED, UNAVAILABLE
from odradek.io.broker.objects.directory import DRAFTS, RENAMES_MAX, DirectoryStore
from odradek.io.broker.objects.opening import open_store
from odradek.io.broker.storage.files import temporary
from tests.test_object_contract import PATIENT_MS, Real, ask, done


def test_a_start_removes_only_old_drafts_of_our_own(tmp_path):
    drafts = tmp_path / DRAFTS
    drafts.mkdir()
    for name in (temporary("old"), ".foreign.tmp"):
        (drafts / name).touch()
        os.utime(drafts / name, (0, 0))
    (drafts / temporary("new")).touch()

    DirectoryStore(str(tmp_path)).create()

    assert set(os.listdir(drafts)) == {".foreign.tmp", temporary("new")}


def remove_folder_before_renames(monkeypatch, count):
    """Imitate deletes of other objects, each of which removes the empty folder that a put has just made."""
    rename = os.rename
    removals = iter(range(count))

    def remove_and_rename(source, target):
        if next(removals, None) is not None:
            os.rmdir(os.path.dirname(target))
        rename(source, target)

    monkeypatch.setattr(os, "rename", remove_and_rename)


def test_a_put_makes_its_folder_again_if_a_delete_removes_it(tmp_path, monkeypatch):
    driver = Real(tmp_path, DirectoryStore(str(tmp_path)))
    remove_folder_before_renames(monkeypatch, RENAMES_MAX - 1)

    done(driver, PutObject, "a/b", (b"x",))

    assert done(driver, GetObject, "a/b", 0, 9) == b"x"


def test_a_put_whose_folder_is_removed_each_time_fails_and_leaves_no_draft(tmp_path, monkeypatch):
    driver = Real(tmp_path, DirectoryStore(str(tmp_path)))
    remove_folder_before_renames(monkeypatch, RENAMES_MAX)

    assert ask(driver, PutObject, "a/b", (b"x",)).why == UNAVAILABLE
    assert list(tmp_path.rglob("*")) == [tmp_path / DRAFTS]


@pytest.mark.parametrize(("error", "why"), [(None, DAMAGED), (BaseException("a panic with a secret"), UNAVAILABLE)])
def test_a_put_that_stores_nothing_is_not_done(tmp_path, error, why):
    store = DirectoryStore(str(tmp_path))
    store.put = Mock(side_effect=error)

    event = ask(Real(tmp_path, store), PutObject, "a/b", (b"x",))

    assert event.why == why
    assert "secret" not in event.detail


@pytest.mark.parametrize(("parent", "complaint"), [("link", "inside the data directory"), ("file", "cannot create")])
def test_no_store_is_made_in_the_data_directory_or_below_a_file(tmp_path, parent, complaint):
    (tmp_path / "data").mkdir()
    (tmp_path / "link").symlink_to(tmp_path / "data")
    (tmp_path / "file").touch()

    with pytest.raises(ConfigError, match=complaint):
        open_store({"remote.storage.url": f"file://{tmp_path}/{parent}/objects"}, PATIENT_MS, str(tmp_path / "data"))

    assert os.listdir(tmp_path / "data") == []
