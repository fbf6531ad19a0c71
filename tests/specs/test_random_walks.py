"""Random walks reach deep states, judge them as the search does, and depend on their seed alone."""

from odradek.specs.checker.random_walks import walk

GRID = r"""
Init == x = 0 /\ y = 0
Next == (x' = x + 1 /\ y' = y) \/ (y' \in y + 1 .. y + 3 /\ x' = x)
Near == x < 40
Small == x < 40 /\ y < 5
NoLeap == [][y' < y + 3]_y
"""


def walked(spec_of, config, seed=0):
    return walk(spec_of(GRID, ["x", "y"], config), 2000, seed)


def test_a_deep_violation_is_found_with_its_behaviour(spec_of):
    found = walked(spec_of, "INVARIANT Near").found

    assert (found.what, found.path[0], found.path[-1][0]) == ("Near", (0, 0), 40)
    assert all((x, y) < after for (x, y), after in zip(found.path, found.path[1:], strict=False))


def test_a_property_of_steps_is_judged(spec_of):
    found = walked(spec_of, "PROPERTY NoLeap").found

    assert (found.what, found.path[-1][1] - found.path[-2][1]) == ("NoLeap", 3)


def test_a_walk_stays_within_the_constraints_and_judges_the_step_that_leaves_them(spec_of):
    assert walked(spec_of, "CONSTRAINT Small").depth == 1 + 39 + 4
    assert walked(spec_of, "CONSTRAINT Small INVARIANT Near").found.what == "Near"


def test_the_seed_determines_the_walks(spec_of):
    first, again, other = [walked(spec_of, "INVARIANT Near", seed).found.path for seed in (1, 1, 2)]

    assert first == again != other
