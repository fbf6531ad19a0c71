"""The judgement over all links blames a clear minority, and otherwise no node."""

from itertools import permutations
from random import Random

import pytest

from odradek.core.controller.partitions.sites import Site, failure_domains
from odradek.core.watchdog.blame import (
    BUSY_FAILED_CHECKS,
    FAILED_CHECKS,
    FAILED_FETCHES,
    FLOOR_BYTES_PER_S,
    LinkState,
    ObservedLink,
    judge,
)
from odradek.core.watchdog.partners import partners_of

THREE = dict.fromkeys((1, 2, 3), Site())
FOUR = dict.fromkeys((1, 2, 3, 4), Site())
ONE_MACHINE = dict.fromkeys(THREE, Site(7, "rack"))
MACHINES = {node: Site(node % 3) for node in range(1, 7)}
"""The nodes 1 and 4, 2 and 5, and 3 and 6 share a machine. In `RACKS`, they share a rack."""
RACKS = {node: Site(None, f"rack {node % 3}") for node in range(1, 7)}
TWO_RACKS = {1: Site(None, "a"), 2: Site(None, "b"), 3: Site(None, "b")}


def observed(sites, pairs, state=LinkState.NO_RESPONSE, age_checks=BUSY_FAILED_CHECKS):
    """Return all links. Those in `pairs`, where "21" leads from node 2 to node 1, have this state. The others pass."""
    return [
        ObservedLink(source, target, state, age_checks)
        if f"{source}{target}" in pairs.split()
        else ObservedLink(source, target, LinkState.PASSED)
        for source, target in permutations(sites, 2)
    ]


@pytest.mark.parametrize(
    ("sites", "failed", "blamed"),
    [
        (THREE, "", []),
        (THREE, "21 31", [1]),
        (THREE, "12 13", [1]),
        (THREE, "12 21", []),
        (THREE, "12 13 23", []),
        (FOUR, "13 14 23 24", []),
        (ONE_MACHINE, "21 31", [1]),
        (MACHINES, "21 31 41", [1]),
        (MACHINES, "21 31 24 34", [1, 4]),
        (MACHINES, "31 61", []),
        (MACHINES, "21 41", []),
        (RACKS, "31 61", []),
        (RACKS, "21 31", [1]),
        (RACKS, "21 31 24 34", [1, 4]),
        (TWO_RACKS, "21 31", [1]),
        ({node: Site(node % 2) for node in FOUR}, "21 41", []),
    ],
)
def test_the_smallest_explanation_with_two_independent_witnesses_is_blamed(sites, failed, blamed):
    verdict = judge(observed(sites, failed), sites, {}, ())

    assert list(verdict.blamed) == blamed
    assert len(verdict.unexplained) == (0 if blamed else len(failed.split()))


@pytest.mark.parametrize(
    "between",
    [
        [],
        [ObservedLink(2, 3, LinkState.PASSED, FAILED_CHECKS)],
        [ObservedLink(2, 3, LinkState.PASSED), ObservedLink(3, 2, LinkState.PENDING)],
    ],
    ids=["untested", "passed before the failure", "in doubt"],
)
def test_witnesses_must_have_shown_that_they_work(between):
    failed = [ObservedLink(node, 1, LinkState.NO_CONNECTION, FAILED_CHECKS) for node in (2, 3)]

    assert not judge(failed + between, THREE, {}, ()).blamed


def test_a_busy_machine_gets_more_time_but_no_immunity():
    busy = {4: FLOOR_BYTES_PER_S}
    brief = observed(MACHINES, "21 31", age_checks=FAILED_CHECKS)

    assert judge(brief, MACHINES, {}, ()).blamed
    assert not judge(brief, MACHINES, busy, ()).blamed
    assert judge(observed(MACHINES, "21 31"), MACHINES, busy, ()).blamed


@pytest.mark.parametrize(
    ("traffic", "received", "tested"),
    [({}, 1000, [1]), ({4: FLOOR_BYTES_PER_S}, 1000, []), ({}, FLOOR_BYTES_PER_S // 2, [])],
)
def test_slow_fetches_blame_no_leader_and_cause_a_speed_test_only_below_the_floor(traffic, received, tested):
    slow = [ObservedLink(node, 1, LinkState.SLOW_FETCH, 100, received) for node in (2, 3)]

    assert judge(observed(MACHINES, "") + slow, MACHINES, traffic, ()) == ({}, [], [], tested)


@pytest.mark.parametrize(("stalled", "blamed"), [("21 31", [1]), ("12 13", [])])
def test_stalled_fetches_count_only_against_the_leader(stalled, blamed):
    assert list(judge(observed(THREE, stalled, LinkState.STALLED_FETCH), THREE, {}, ()).blamed) == blamed


@pytest.mark.parametrize("refused", FAILED_FETCHES)
@pytest.mark.parametrize(("sites", "failed", "blamed"), [(THREE, "21 31", [1]), (MACHINES, "21 31 24 34", [1, 4])])
def test_witnesses_that_pass_their_tests_count_although_they_refuse_each_others_fetches(sites, failed, blamed, refused):
    fetches = [ObservedLink(2, 3, refused, BUSY_FAILED_CHECKS), ObservedLink(3, 2, refused, BUSY_FAILED_CHECKS)]

    assert list(judge(observed(sites, failed) + fetches, sites, {}, ()).blamed) == blamed


@pytest.mark.parametrize(("failed_tests", "stalled"), [("", "21 31 23"), ("21", "31 23"), ("21 31 23", "23")])
def test_stalled_fetches_between_the_witnesses_protect_a_node_that_the_tests_alone_do_not_blame(failed_tests, stalled):
    fetches = [link for link in observed(THREE, stalled, LinkState.STALLED_FETCH) if link.has_failed]

    assert not judge(observed(THREE, failed_tests) + fetches, THREE, {}, ()).blamed


@pytest.mark.parametrize(
    ("state", "failed"),
    [
        (LinkState.NO_CONNECTION, "12 13"),
        (LinkState.NO_CONTROLLER_CONNECTION, "21 31"),
        (LinkState.TARGET_FULL, "21 31"),
        (LinkState.DENIED, "12 13 21 31"),
    ],
)
def test_failed_tests_that_shut_no_client_out_blame_a_node_only_if_replication_fails_too(state, failed):
    tests = observed(THREE, failed, state)
    fetch = ObservedLink(int(failed[0]), int(failed[1]), LinkState.SILENT_FETCH)

    assert not judge(tests, THREE, {}, ()).blamed
    assert len(judge(tests, THREE, {}, ()).unexplained) == len(failed.split())
    assert list(judge([*tests, fetch], THREE, {}, ()).blamed) == [1]


@pytest.mark.parametrize(
    ("state", "failed", "blocked", "blamed"),
    [
        (LinkState.NO_CONNECTION, "12 13", (1, 2), [1]),
        (LinkState.DENIED, "12 13", (1, 2), [1]),
        (LinkState.NO_CONNECTION, "12", (1, 2), []),
        (LinkState.TARGET_FULL, "21 31", (2, 1), []),
        (LinkState.TARGET_FULL, "12 13 23 32", (1, 2), []),
    ],
)
def test_blocked_requests_count_only_against_their_source_and_need_two_witnesses(state, failed, blocked, blamed):
    links = [*observed(THREE, failed, state), ObservedLink(*blocked, LinkState.BLOCKED_REQUESTS)]

    assert list(judge(links, THREE, {}, ()).blamed) == blamed


def test_a_node_that_accepts_no_connections_is_blamed_although_it_replicates():
    assert list(judge(observed(THREE, "21 31", LinkState.NO_CONNECTION), THREE, {}, ()).blamed) == [1]


def test_a_second_bad_machine_is_found_while_the_first_is_still_blamed():
    verdict = judge(observed(FOUR, "14 24 34 21 31"), FOUR, {}, [4])

    assert (list(verdict.blamed), verdict.cleared) == ([1], [])


@pytest.mark.parametrize(
    ("links", "cleared"),
    [
        ([], []),
        ([ObservedLink(4, 1, LinkState.PASSED)], []),
        ([ObservedLink(1, 2, LinkState.PASSED), ObservedLink(2, 1, LinkState.NO_CONNECTION)], []),
        (observed(MACHINES, ""), [1]),
    ],
)
def test_only_a_passed_test_with_another_machine_clears_a_node(links, cleared):
    assert judge(links, MACHINES, {}, [1]).cleared == cleared


@pytest.mark.parametrize("seed", range(20))
def test_whichever_links_of_one_bad_machine_are_reported_first_no_other_machine_is_blamed(seed):
    rng = Random(seed)
    racks = rng.randint(1, 4)
    machines = [0, 1, 2, *rng.choices(range(6), k=rng.randint(0, 6))]
    sites = {node: Site(machine, str(machine % racks)) for node, machine in enumerate(machines)}
    bad = {node for node in sites if machines[node] == 0}
    crossing = [f"{source}{target}" for source, target in permutations(sites, 2) if (source in bad) != (target in bad)]
    rng.shuffle(crossing)

    for count in range(len(crossing) + 1):
        blamed = judge(observed(sites, " ".join(crossing[:count])), sites, {}, ()).blamed
        assert blamed.keys() <= bad
    assert blamed.keys() == bad


@pytest.mark.parametrize(
    "site_of", [lambda node: Site(), lambda node: Site(node // 8), lambda node: Site(None, str(node // 34))]
)
def test_each_of_100_brokers_has_few_partners_in_two_other_domains(site_of):
    domains = failure_domains({node: site_of(node) for node in range(100)})
    partners = {node: partners_of(node, domains, domains) for node in domains}

    for node, (regular, reserve) in partners.items():
        assert 1 <= len(regular) <= 3
        assert len(reserve) <= 4
        assert len({domains[partner] for partner in regular + reserve} - {domains[node]}) >= 2
        assert all(node in partners[partner].regular for partner in regular)
