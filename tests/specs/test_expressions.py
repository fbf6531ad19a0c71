"""Each operator of the language and of the standard modules, by its value."""

import pytest

from odradek.specs.tla.values import EvalError, show

VALUES = {
    # logic
    "TRUE": "TRUE",
    "~TRUE": "FALSE",
    r"TRUE /\ FALSE": "FALSE",
    r"FALSE \/ TRUE": "TRUE",
    "TRUE => FALSE": "FALSE",
    "FALSE => (1 = 1)": "TRUE",
    "TRUE <=> TRUE": "TRUE",
    r"TRUE \equiv FALSE": "FALSE",
    "IF 1 < 2 THEN 3 ELSE 4": "3",
    "CASE 1 = 2 -> 3 [] 1 = 1 -> 4": "4",
    "CASE 1 = 2 -> 3 [] OTHER -> 5": "5",
    r"\A x \in {1, 2}, y \in {3} : x < y": "TRUE",
    r"\E x \in 1 .. 3 : x * x = 4": "TRUE",
    r"\A x, y \in {1, 2} : x = y": "FALSE",
    r"\E <<a, b>> \in {<<1, 2>>, <<3, 4>>} : a + b = 7": "TRUE",
    r"CHOOSE x \in {3, 1, 2} : x > 1": "2",
    # numbers
    "2 + 3 * 4": "14",
    "-5 + 2": "-3",
    r"7 \div 2": "3",
    r"-7 \div 2": "-3",
    r"(-7) \div 2": "-4",
    "-7 % 3": "2",
    "2 ^ 10": "1024",
    r"3 >= 3 /\ 2 <= 3 /\ 4 > 3": "TRUE",
    r"\b101 + \hff": "260",
    # sets
    "{3, 1, 2, 1}": "{1, 2, 3}",
    "1 .. 3": "{1, 2, 3}",
    "3 .. 1": "{}",
    r"{1, 2} \union {2, 3}": "{1, 2, 3}",
    r"{1, 2} \intersect {2, 3}": "{2}",
    r"{1, 2} \ {2}": "{1}",
    r"{1} \subseteq {1, 2}": "TRUE",
    r"2 \notin {1}": "TRUE",
    r"{x \in 1 .. 6 : x % 2 = 0}": "{2, 4, 6}",
    r"{x + y : x \in {1, 2}, y \in {10, 20}}": "{11, 12, 21, 22}",
    r"{x + y : x, y \in {1, 2}}": "{2, 3, 4}",
    r"{<<a, b>> \in {1, 2} \X {1, 2} : a < b}": "{<<1, 2>>}",
    r"{a - b : <<a, b>> \in {<<5, 2>>}}": "{3}",
    "SUBSET {1, 2}": "{{}, {1}, {2}, {1, 2}}",
    "UNION {{1}, {2, 3}}": "{1, 2, 3}",
    r"{1} \X {2, 3}": "{<<1, 2>>, <<1, 3>>}",
    r"{1} \X {2} \X {3}": "{<<1, 2, 3>>}",
    r"({1} \X {2}) \X {3}": "{<<<<1, 2>>, 3>>}",
    "BOOLEAN": "{FALSE, TRUE}",
    r"3 \in Nat /\ -3 \notin Nat /\ -3 \in Int": "TRUE",
    r'"a" \in STRING': "TRUE",
    "Cardinality({1, 2, 2})": "2",
    "IsFiniteSet({1})": "TRUE",
    "IsFiniteSet(Nat)": "FALSE",
    # functions
    r"[x \in {5, 6} |-> x * 2]": "(5 :> 10 @@ 6 :> 12)",
    r"[x \in {5, 6} |-> x * 2][6]": "12",
    r"[x \in {1}, y \in {2} |-> x + y][1, 2]": "3",
    r"[<<x, y>> \in {<<1, 2>>} |-> x + y][<<1, 2>>]": "3",
    r"DOMAIN [x \in {5, 6} |-> 0]": "{5, 6}",
    r"Cardinality([{1, 2} -> {3, 4}])": "4",
    r"[x \in {7} |-> 3] \in [{7} -> Nat]": "TRUE",
    r"[[x \in {7, 8} |-> 3] EXCEPT ![7] = 4]": "(7 :> 4 @@ 8 :> 3)",
    r"[[x \in {7, 8} |-> 3] EXCEPT ![7] = @ + 1, ![8] = @ + 2]": "(7 :> 4 @@ 8 :> 5)",
    r"[[x \in {7} |-> 3] EXCEPT ![9] = 4]": "(7 :> 3)",
    r"[[x \in {7} |-> [a |-> <<1, 2>>]] EXCEPT ![7].a[2] = @ * 10]": "(7 :> [a |-> <<1, 20>>])",
    r"[[x \in {1}, y \in {2} |-> 0] EXCEPT ![1, 2] = 5][1, 2]": "5",
    "1 :> 2": "<<2>>",
    "3 :> 4 @@ 5 :> 6": "(3 :> 4 @@ 5 :> 6)",
    "(3 :> 4) @@ (3 :> 6)": "(3 :> 4)",
    # records
    "[a |-> 1, b |-> {2}]": "[a |-> 1, b |-> {2}]",
    "[a |-> 1, b |-> 2].b": "2",
    '[a |-> 1]["a"]': "1",
    "[a : {1}, b : {2, 3}]": "{[a |-> 1, b |-> 2], [a |-> 1, b |-> 3]}",
    r"[a |-> 1] \in [a : Nat]": "TRUE",
    "[[a |-> 1] EXCEPT !.a = 2]": "[a |-> 2]",
    # sequences
    r"<<1, 2>> \o <<3>>": "<<1, 2, 3>>",
    "Append(<<1>>, 2)": "<<1, 2>>",
    "Len(<<4, 5>>)": "2",
    "Head(<<4, 5>>)": "4",
    "Tail(<<4, 5>>)": "<<5>>",
    "SubSeq(<<1, 2, 3, 4>>, 2, 3)": "<<2, 3>>",
    "SubSeq(<<1>>, 2, 1)": "<<>>",
    r"SelectSeq(<<1, 2, 3>>, LAMBDA x : x # 2)": "<<1, 3>>",
    r"<<1>> \in Seq(Nat)": "TRUE",
    "<<4, 5>>[2]": "5",
    "[<<4, 5>> EXCEPT ![1] = 9]": "<<9, 5>>",
    "SortSeq(<<3, 1, 2>>, <)": "<<1, 2, 3>>",
    # bags
    "SetToBag({7, 8})": "(7 :> 1 @@ 8 :> 1)",
    "(7 :> 2) (+) (7 :> 1)": "(7 :> 3)",
    "(7 :> 2) (-) (7 :> 1)": "(7 :> 1)",
    "(7 :> 2) (-) (7 :> 2)": "<<>>",
    "CopiesIn(7, 7 :> 2)": "2",
    "BagToSet(7 :> 2)": "{7}",
    "BagCardinality(7 :> 2)": "2",
    r"(7 :> 1) \sqsubseteq (7 :> 2)": "TRUE",
    # TLC
    "Cardinality(Permutations({1, 2, 3}))": "6",
    'Assert(TRUE, "no")': "TRUE",
    "TLCEval(3)": "3",
    # LET
    "LET a == 2 b == a + 1 IN a * b": "6",
    "LET f(x) == x + 1 IN f(f(1))": "3",
    r"LET f[n \in 0 .. 5] == IF n = 0 THEN 1 ELSE n * f[n - 1] IN f[5]": "120",
    "LET RECURSIVE f(_) f(n) == IF n = 0 THEN 1 ELSE n * f(n - 1) IN f(5)": "120",
    r'"a\"b"': '"a"b"',
    r'<<"a\\b">>[1] = "a" \/ TRUE': "TRUE",
}


@pytest.mark.parametrize(("text", "expected"), VALUES.items(), ids=list(VALUES))
def test_an_expression_has_its_value(value_of, text, expected):
    assert show(value_of(text)) == expected


DEFINITIONS = {
    "RECURSIVE Sum(_)\nSum(S) == IF S = {} THEN 0 ELSE LET x == CHOOSE x \\in S : TRUE IN x + Sum(S \\ {x})": (
        "Sum({1, 2, 3})",
        "6",
    ),
    "Twice(Op(_), x) == Op(Op(x))\nInc(x) == x + 1": ("Twice(Inc, 1)", "3"),
    "Twice(Op(_), x) == Op(Op(x))": ("Twice(LAMBDA y : y * 3, 1)", "9"),
    "Apply(Op(_, _), x, y) == Op(x, y)": ("Apply(+, 2, 3)", "5"),
    "a \\prec b == a < b": ("1 \\prec 2", "TRUE"),
    "fact[n \\in 0 .. 5] == IF n = 0 THEN 1 ELSE n * fact[n - 1]": ("fact[4]", "24"),
    "add[a \\in 0 .. 2, b \\in 0 .. 2] == IF a = 0 THEN b ELSE add[a - 1, b] + 1": ("add[2, 1]", "3"),
    "RECURSIVE Even(_), Odd(_)\nEven(n) == IF n = 0 THEN TRUE ELSE Odd(n - 1)\n"
    "Odd(n) == IF n = 0 THEN FALSE ELSE Even(n - 1)": ("<<Even(4), Odd(4)>>", "<<TRUE, FALSE>>"),
    "MaxOf(S) == CHOOSE x \\in S : \\A y \\in S : y <= x": ("MaxOf({3, 9, 4})", "9"),
    "MinOf(S) == CHOOSE x \\in S : \\A y \\in S : x <= y": ("MinOf({3, 9, 4})", "3"),
    "MinOfToo(S) == CHOOSE x \\in S : \\A y \\in S : y >= x": ("MinOfToo({3, 9, 4})", "3"),
    "MaxOfToo(S) == CHOOSE x \\in S : \\A y \\in S : x >= y": ("MaxOfToo({3, 9, 4})", "9"),
    "Values(f) == {f[i] : i \\in DOMAIN f}": ("<<Values(<<4, 5>>), Values([a |-> 1])>>", "<<{4, 5}, {1}>>"),
}


@pytest.mark.parametrize(("definitions", "asked"), DEFINITIONS.items(), ids=str)
def test_a_definition_has_its_value(value_of, definitions, asked):
    assert show(value_of(asked[0], definitions)) == asked[1]


MEANINGLESS = [
    "1 + {}",
    '"a" + "b"',
    "<<1>> + <<2>>",
    "{1} - {1}",
    '"a" < "b"',
    '3 * "a"',
    "-<<>>",
    r"1 \div 0",
    "1 % 0",
    "<<1, 2>>[3]",
    "<<1, 2>>[0]",
    "<<1, 2>>[TRUE]",
    "[a |-> 1].b",
    "(3 :> 4)[5]",
    "{1}[1]",
    "Head(<<>>)",
    "Tail(<<>>)",
    "SubSeq(<<1>>, 1, 2)",
    "Len({})",
    r"CHOOSE x \in {1} : x > 1",
    r"1 \in 2",
    r"1 \in <<1>>",
    r"\A x \in <<1>> : TRUE",
    r"{1} \union 2",
    r"1 \subseteq {1}",
    r"\E x \in Nat : x > 3",
    "IF 1 THEN 2 ELSE 3",
    "CASE FALSE -> 1",
    "~1",
    r"1 /\ TRUE",
    "UNION {1}",
    'Assert(FALSE, "no")',
    "Cardinality(Nat)",
    r"LET f[n \in {1}] == f[n + 1] IN f[1]",
]


@pytest.mark.parametrize("text", MEANINGLESS)
def test_an_expression_without_a_value_is_an_error(value_of, text):
    with pytest.raises(EvalError):
        value_of(text)


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        (r"{x \in Range(<<2, 1, 2>>) : x > 1}", "{2}"),
        (r"[x \in Range(<<2, 1, 2>>) |-> x]", "<<1, 2>>"),
        (r"{x + 1 : x \in Range([a |-> 4, b |-> 4])}", "{5}"),
        (r"{x + 1 : x \in Other(<<1>>)}", "{8}"),
    ],
)
def test_a_loop_over_the_values_of_a_function_treats_them_as_a_set(value_of, text, shown):
    definitions = [r"Range(q) == {q[i] : i \in DOMAIN q}", "F == <<7>>", r"Other(q) == {F[i] : i \in DOMAIN F}"]

    assert show(value_of(text, "\n".join(definitions))) == shown
