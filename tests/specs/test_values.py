"""How TLA+ values are Python objects: each trap by name."""

import copy
import pickle

import pytest

from odradek.specs.tla.sets import BOOLEAN, NAT, Functions, LazyUnion, Product, Records, Subsets, ordered
from odradek.specs.tla.values import (
    FALSE,
    TRUE,
    UNSET,
    EvalError,
    Fn,
    ModelValue,
    changed,
    from_python,
    function,
    rank,
    record,
    show,
)


def test_true_is_not_one():
    assert TRUE != 1
    assert {TRUE, 1} == {1, TRUE}
    assert len({TRUE, 1, FALSE, 0}) == 4
    assert 1 not in BOOLEAN


def test_true_is_not_one_inside_other_values():
    assert record(a=True) != record(a=1)
    assert frozenset({(TRUE,)}) != frozenset({(1,)})


def test_a_specification_that_stores_truth_and_numbers_has_both_states(spec_of):
    spec = spec_of("Init == x = 1\nNext == x' \\in {TRUE, 1, 0, FALSE}", ["x"])

    assert {show(s[0]) for s in spec.successors(spec.initial()[0])} == {"TRUE", "1", "0", "FALSE"}


def test_the_empty_sequence_the_empty_function_and_the_empty_bag_are_one_value(value_of):
    assert value_of(r"<<>> = [x \in {} |-> x]") is TRUE
    assert value_of("EmptyBag = <<>>") is TRUE
    assert from_python({}) == ()


def test_a_function_on_one_to_n_is_a_sequence(value_of):
    assert value_of(r"[i \in 1 .. 3 |-> i * i] = <<1, 4, 9>>") is TRUE
    assert value_of(r"[i \in {2, 1} |-> i] = <<1, 2>>") is TRUE
    assert value_of("(1 :> 5 @@ 2 :> 6) = <<5, 6>>") is TRUE
    assert value_of(r"Len([i \in 1 .. 3 |-> 0])") == 3


def test_a_function_on_zero_to_n_is_not_a_sequence(value_of):
    assert isinstance(value_of(r"[i \in 0 .. 1 |-> i]"), Fn)


def test_a_record_is_a_function_on_its_field_names(value_of):
    assert value_of(r'[a |-> 1] = [x \in {"a"} |-> 1]') is TRUE


def test_a_set_that_is_described_equals_the_listed_one():
    assert Subsets(frozenset({1})) == frozenset({frozenset(), frozenset({1})})
    assert frozenset({frozenset(), frozenset({1})}) == Subsets(frozenset({1}))
    assert hash(Product(frozenset({1}), frozenset({2}))) == hash(frozenset({(1, 2)}))
    assert Functions(frozenset({1}), frozenset({5, 6})) == frozenset({(5,), (6,)})
    assert Records({"a": frozenset({1})}) == frozenset({record(a=1)})


def test_a_described_set_knows_its_members_without_listing_them():
    huge = Subsets(frozenset(range(200)))

    assert frozenset({3, 199}) in huge
    assert frozenset({200}) not in huge
    assert 7 in LazyUnion(NAT, frozenset({"a"}))
    assert "a" in LazyUnion(NAT, frozenset({"a"}))


def test_a_described_set_in_a_state_is_the_same_state_as_the_listed_one(spec_of):
    spec = spec_of("Init == x = SUBSET {1}\nNext == x' = {{}, {1}}", ["x"])
    first = spec.initial()[0]

    assert spec.successors(first) == [first]


def test_an_infinite_set_cannot_be_listed():
    with pytest.raises(EvalError, match="Nat is infinite"):
        list(NAT)


def test_a_function_is_never_changed_in_place():
    f = record(a=1)
    with pytest.raises(TypeError):
        f["a"] = 2
    with pytest.raises(TypeError):
        f.update(b=2)


def test_changing_a_function_leaves_the_old_one():
    old = record(a=1, b=2)
    new = changed(old, "a", lambda value: value + 10)

    assert old == record(a=1, b=2)
    assert new == record(a=11, b=2)


def test_changing_a_place_outside_the_domain_changes_nothing():
    assert changed((1, 2), 3, lambda value: 9) == (1, 2)
    assert changed(record(a=1), "b", lambda value: 9) == record(a=1)


def test_a_model_value_equals_itself_alone():
    assert ModelValue("a") is ModelValue("a")
    assert ModelValue("a") != "a"
    assert ModelValue("a") != ModelValue("b")


def test_every_use_of_a_value_that_is_not_there_yet_is_an_error():
    for use in (lambda: UNSET == 1, lambda: UNSET + 1, lambda: UNSET < 1, lambda: UNSET[1], lambda: 1 in UNSET):
        with pytest.raises(EvalError, match="before it is given a value"):
            use()


def test_python_values_become_tla_values():
    assert from_python(True) is TRUE
    assert from_python([1, {"a": {2}}]) == (1, record(a=frozenset({2})))
    assert from_python({1: "x", 2: "y"}) == ("x", "y")
    with pytest.raises(TypeError, match="no TLA"):
        from_python(1.5)


def test_the_order_of_values_does_not_depend_on_how_a_set_was_made():
    mixed = [3, "b", TRUE, (1, 2), frozenset({1}), record(a=1), ModelValue("m"), -1, "a", FALSE]

    assert sorted(mixed, key=rank) == sorted(mixed[5:] + mixed[:5], key=rank)
    assert list(ordered(frozenset({"b", "a", "c"}))) == ["a", "b", "c"]


def test_a_value_is_written_as_tla_writes_it():
    assert show(function({2: TRUE, 3: frozenset({"b", "a"})})) == '(2 :> TRUE @@ 3 :> {"a", "b"})'
    assert show(record(a=(1, 2))) == "[a |-> <<1, 2>>]"


def test_values_survive_copying_and_pickling():
    value = (TRUE, ModelValue("m"), record(a=1))

    assert copy.deepcopy(value) == value
    assert pickle.loads(pickle.dumps(value)) == value
    assert pickle.loads(pickle.dumps(value))[0] is TRUE
