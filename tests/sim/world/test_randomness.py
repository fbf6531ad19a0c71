"""Random streams."""

from odradek.sim.world.randomness import between, chosen, skewed, stream


def test_a_stream_depends_on_its_seed_and_its_name_only():
    assert stream("1", "disk", "n1").random() == stream("1", "disk", "n1").random()
    assert stream("1", "disk", "n1").random() != stream("1", "disk", "n2").random()
    assert stream("1", "disk").random() != stream("2", "disk").random()


def test_names_that_look_alike_when_joined_are_streams_of_their_own():
    assert stream("1", "ab", "c").random() != stream("1", "a", "bc").random()


def test_each_draw_takes_one_value_whatever_comes_out():
    for draw in (lambda rng: between(rng, 0, 10**9), lambda rng: chosen(rng, "abc"), lambda rng: skewed(rng, 0, 5)):
        one, other = stream("x"), stream("x")
        draw(one)
        other.random()

        assert one.random() == other.random()


def test_draws_stay_within_their_bounds():
    rng = stream("bounds")

    assert {between(rng, 3, 5) for _ in range(200)} == {3, 4, 5}
    assert all(2 <= skewed(rng, 2, 9) <= 9 for _ in range(200))
