"""Files by log, without looking at those of others."""

from odradek.core.log.files.inventory import Inventory

A0, A7, A_INDEX = "a/00000000000000000000.log", "a/00000000000000000007.log", "a/00000000000000000000.index"
B0 = "b/00000000000000000000.log"


def inventory() -> Inventory:
    return Inventory([(A7, 70), (A0, 10), (A_INDEX, 5), (B0, 20), ("clean", 4), ("a/notes.txt", 1)])


def test_a_log_has_its_segments_and_indexes_only() -> None:
    found = inventory()
    assert found.of("a") == (A7, A0, A_INDEX)
    assert found.bases("a") == [0, 7]
    assert found.logs == ("a", "b")
    assert (found.of("c"), found.bases("c")) == ((), [])


def test_sizes_are_known_and_missing_files_have_none() -> None:
    found = inventory()
    assert (found[A0], found.get(A0), found.get("gone"), found.get("gone", -1)) == (10, 10, 0, -1)
    assert A0 in found
    assert "gone" not in found
    found.put(A0, 12)
    assert found[A0] == 12
    assert found.of("a") == (A7, A0, A_INDEX)


def test_a_log_without_files_is_no_log() -> None:
    found = inventory()
    assert found.drop(B0)
    assert not found.drop(B0)
    assert found.logs == ("a",)
    assert found.drop("clean")
    assert "clean" not in found.files


def test_a_forgotten_log_takes_its_files_with_it_and_no_others() -> None:
    found = inventory()
    found.forget("a")
    assert found.files == (B0, "clean", "a/notes.txt")
    assert found.logs == ("b",)
    found.forget("a")
