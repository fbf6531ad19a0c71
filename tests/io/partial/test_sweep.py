"""With a hung node, a fenced node or a missing permission, each command and page that only reads gives its complete
result, or names what it lacks. `table.py` has the rows."""

import json
from contextlib import ExitStack

import pytest

from odradek.io.web.console import visit, watch
from odradek.io.web.console.app import PAGES, STATIC, Needs
from odradek.io.web.console.pages import transactions, trash
from tests.io.cli.test_timeout import WITH_TIMEOUT
from tests.io.partial.scene import ADMIN, DENIALS, Scene
from tests.io.partial.table import NOT_SWEPT, ROWS, problem_of
from tests.support.waiting import BOUND_S, wait_until

HEALTHY, HUNG, FENCED = "healthy", "hung", "fenced"
FAULT_TIMEOUT_S = 4
"""The timeout while a node is away. On a busy machine more commands run into it, which they must report too."""
ATTEMPTS_MAX = 5
LINES = [row.line for row in ROWS]
WAIT_FOR_NO_LEADER = [line for line in LINES if line.startswith(("topic size", "kafka-log-dirs"))]
"""Tests examine the whole output of these rows, so they must not run into a timeout."""


def complete_outcomes(scene, url):
    """Run each row until it lacks nothing: on a busy machine, a request for an optional part can time out."""
    outcomes = {}

    def is_complete(row):
        outcome = outcomes.get(row.line)
        return outcome and outcome.code in row.codes and "not shown" not in outcome.err and "missing" not in outcome.err

    for _ in range(ATTEMPTS_MAX):
        if lines := [row.line for row in ROWS if not is_complete(row)]:
            outcomes |= scene.run(lines, ADMIN, url, BOUND_S)
    return outcomes


@pytest.fixture(scope="module")
def sweep(tmp_path_factory):
    """The outcome of each row, by the condition or the user. `sweep["victim"]` is the id of the node that is away."""
    with ExitStack() as stack:
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr(watch, "REST", 0)
        scene = Scene(tmp_path_factory.mktemp("sweep"), stack)
        outcomes = {"victim": scene.victim_id}
        with scene.console(ADMIN) as url:
            outcomes[HEALTHY] = complete_outcomes(scene, url)
        for user in DENIALS:
            with scene.console(user) as url:
                outcomes[user] = scene.run(LINES, user, url, BOUND_S)
        with scene.console(ADMIN) as url:
            patch.setattr(visit, "PAGE_S", FAULT_TIMEOUT_S)
            for page in (transactions, trash):
                patch.setattr(page, "LIST_WAIT_S", FAULT_TIMEOUT_S / 2)
            scene.victim.pause()
            try:
                outcomes[HUNG] = scene.run(LINES, ADMIN, url, FAULT_TIMEOUT_S)
            finally:
                scene.victim.resume()
        scene.victim.stop()
        wait_until(scene.is_victim_fenced, "the fencing")
        with scene.console(ADMIN) as url:
            outcomes[FENCED] = scene.run(LINES, ADMIN, url, FAULT_TIMEOUT_S)
            outcomes[FENCED] |= scene.run(WAIT_FOR_NO_LEADER, ADMIN, url, BOUND_S)
    return outcomes


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.line)
def test_a_healthy_cluster_gives_a_result_that_lacks_nothing(sweep, row):
    outcome = sweep[HEALTHY][row.line]

    assert outcome.code in row.codes, outcome
    assert row.result_of(outcome) or "No transaction hangs" in outcome.err, outcome
    assert not any(mark in outcome.out + outcome.err for mark in ("not shown", "covers only", '"incomplete"')), outcome


@pytest.mark.parametrize("condition", [HUNG, FENCED, *DENIALS])
@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.line)
def test_a_result_is_complete_or_names_what_it_lacks(sweep, row, condition):
    outcome = sweep[condition][row.line]
    hidden = DENIALS[condition][1] if condition in DENIALS else "\0"

    assert problem_of(row, sweep[HEALTHY][row.line], outcome, hidden) == "", outcome


@pytest.mark.parametrize("user", ["no_topic", "no_id"])
def test_no_hidden_name_is_revealed(sweep, user):
    revealing = [line for line, outcome in sweep[user].items() if DENIALS[user][1] in outcome.out + outcome.err]

    # As in Kafka, DESCRIBE on the cluster shows the names in all ACLs and data directories.
    with_acls = {"acl list", "kafka-acls --list", "/acls", "apply --export", "cluster check", "/check"}
    assert "acl list" in revealing
    assert set(revealing) <= {*with_acls, "kafka-log-dirs --describe"}


@pytest.mark.parametrize("condition", [HUNG, FENCED])
@pytest.mark.parametrize(
    "line", ["topic size solo", "trash list", "partition losses", "broker describe", "group list", "txn list"]
)
def test_a_missing_part_of_the_main_result_fails_the_command(sweep, line, condition):
    assert sweep[condition][line].code == 1


def test_an_unknown_size_is_null_and_json_names_the_broker(sweep):
    row = json.loads(sweep[FENCED]["topic size solo -o json"].out)

    assert (row["bytes"], row["total_bytes"]) == (None, None)
    assert row["incomplete"] == [f"the sizes of partitions on broker {sweep['victim']}"]


def test_a_size_that_another_replica_reports_only_causes_a_warning(sweep):
    line = "topic size safe --partitions"
    healthy, fenced = ([row.split() for row in sweep[when][line].out.splitlines()[1:]] for when in (HEALTHY, FENCED))

    assert fenced == [[*row[:3], "-"] for row in healthy]
    assert (sweep[FENCED][line].code, sweep[FENCED][line].err[:8]) == (0, "Warning:")


def test_a_shim_keeps_its_exit_code_and_warns(sweep):
    outcome = sweep[FENCED]["kafka-log-dirs --describe"]

    assert (outcome.code, f"broker {sweep['victim']} are not shown" in outcome.err) == (0, True)


@pytest.mark.parametrize(("user", "line"), [("no_topic", "topic list"), ("no_id", "txn list")])
def test_a_list_that_permissions_filter_is_complete_for_its_user(sweep, user, line):
    assert sweep[user][line].code == 0


@pytest.mark.parametrize("line", ["apply --export", "group reset-offsets g0 --all-topics --to earliest", "broker list"])
def test_a_command_for_all_topics_says_that_some_are_hidden_only_if_they_are(sweep, line):
    assert "covers only the topics" in sweep["no_topic"][line].err
    assert "covers only the topics" not in sweep["no_id"][line].err


def test_a_reset_of_a_group_without_hidden_topics_does_not_warn(sweep):
    assert "covers only" not in sweep["no_topic"]["group reset-offsets g1 --all-topics --to earliest"].err


def test_every_command_and_page_has_a_row_or_changes_something():
    pages = [f"/{path}" for path, (_, needs) in PAGES.items() if Needs.WRITES not in needs and path not in STATIC]
    lines = [f"{line.partition('?')[0]} " for line in LINES]

    without_row = [name for name in (*WITH_TIMEOUT, *pages) if not any(line.startswith(f"{name} ") for line in lines)]

    assert sorted(without_row) == sorted(name for names in NOT_SWEPT.values() for name in names)


def test_losses_that_the_user_may_not_read_fail_the_command(sweep):
    assert sweep["no_cluster"]["partition losses"].code == 1
