"""A change of a specification or of the checker brings the long searches into the run (`long.py`)."""

import pytest

from tests.specs import long


@pytest.mark.parametrize("name", ["Log.tla", "Log_crash.cfg", "checker/search.py"])
def test_each_kind_of_source_file_changes_the_digest(name, tmp_path):
    (tmp_path / "checker").mkdir()
    digests = {long.digest_of_sources(tmp_path)}
    for text in ("first", "second"):
        (tmp_path / name).write_text(text)
        digests.add(long.digest_of_sources(tmp_path))

    assert len(digests) == 3


@pytest.mark.parametrize(("has_changed", "searched"), [(True, ["large", "new", "small"]), (False, ["new", "small"])])
def test_only_a_search_that_is_known_to_be_long_waits_for_a_change(has_changed, searched, monkeypatch):
    monkeypatch.setattr(long, "WITH_LONG_SEARCHES", has_changed)
    distinct_states = {"small": long.SHORT_STATES_MAX, "large": long.SHORT_STATES_MAX + 1}

    assert long.in_this_run(["small", "large", "new"], distinct_states) == searched
