"""The hold of commits for a backup takes five round trips, and its work does not grow with the idle offsets."""

import pytest

from odradek.core.features.transactions.commit_hold import HOLD_MS_MAX
from odradek.core.wire.commits import OffsetFetchRequest
from odradek.io.client import TopicPartition
from odradek.io.client.link import IN_FLIGHT_BYTES_MAX, Link
from odradek.io.client.tasks import together
from odradek.io.tools.backup import cut, groups
from odradek.io.tools.backup.archive import read_manifest
from tests.sim.commands.row import commit, create_topic
from tests.sim.commands.transfers import Transfers
from tests.support.lab_sockets import Line
from tests.support.tool_lab import ToolLab

SETTINGS = {
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "2",
    "offsets.topic.replication.factor": "2",
    "log.message.timestamp.type": "LogAppendTime",
}
TOPICS = ("debits", "credits")
ROUND_TRIPS = 5
NAME_BYTES = 500
"""With long names, a few hundred groups fill the requests that a connection may have in flight."""


class Site:
    """A cluster beside which a producer commits five times a second, and a distant line to it."""

    def __init__(self, monkeypatch):
        self.lab = ToolLab(monkeypatch, 2, settings=SETTINGS)
        self.holds_s = []
        """How long each hold was requested for."""
        self.groups_in_holds = set()
        self._hold_began_at = None
        create_topic(self.lab.admin, "debits", [(1, 2)])
        create_topic(self.lab.admin, "credits", [(2, 1)], cleanup_policy="compact")
        self._writer = Transfers(self.lab.client(), "writer")
        self._writer.transfer(TOPICS)
        self.lab.runtime.line = self.line = Line()  # The producer's connections keep the quick line.
        self._watch_holds(monkeypatch)
        self._program = self.lab.start(self._transfer)

    def _transfer(self):
        while True:
            self._writer.transfer(TOPICS)
            self.lab.sleep(0.2)

    def _watch_holds(self, monkeypatch):
        send = Link.send

        def watched(link, body, **options):
            hold_ms, now = getattr(body, "hold_commits_ms", -1), self.lab.runtime.monotonic()
            if hold_ms > 0:
                self._hold_began_at = now
            elif hold_ms == 0 and self._hold_began_at is not None:
                self.holds_s.append(now - self._hold_began_at)
                self._hold_began_at = None
            elif isinstance(body, OffsetFetchRequest) and self._hold_began_at is not None:
                self.groups_in_holds.update(group.group_id for group in body.groups)
            return send(link, body, **options)

        monkeypatch.setattr(Link, "send", watched)

    def back_up(self, home, round_trip_ms):
        self.line.round_trip_ms = round_trip_ms
        outcome = self.lab.run(["backup", home])
        self.lab.runtime.freeze(self._program)
        self.line.round_trip_ms = 0
        return outcome


@pytest.fixture
def site(monkeypatch):
    return Site(monkeypatch)


def test_a_distant_backup_holds_commits_for_five_round_trips_and_is_consistent(site, tmp_path, monkeypatch):
    monkeypatch.setattr(groups, "IDLE_OFFSETS_IN_CUT_MAX", 2)
    idle = [f"idle-{number}" for number in range(6)]
    for name in idle:
        commit(site.lab.admin, name, "debits", 1)

    assert site.back_up(tmp_path, 300).code == 0

    (held_s,) = site.holds_s
    assert held_s == pytest.approx(ROUND_TRIPS * 0.3 + cut.DRAIN_S_FIRST, abs=0.1)
    assert site.groups_in_holds == {"writer", *idle[:2]}
    assert read_manifest(tmp_path).groups.keys() == {"writer", *idle}
    site.lab.ok(["restore", tmp_path, "--prefix", "r."])
    debits, credited = (site.lab.ok(f"consume r.{name} -e").lines for name in TOPICS)
    assert debits == credited
    assert site.lab.admin.committed_offsets("r.writer") == {TopicPartition("r.debits", 0): len(debits)}


def test_many_committing_groups_add_no_round_trip_to_a_hold(site, tmp_path):
    names = [str(number).rjust(NAME_BYTES, "g") for number in range(2 * IN_FLIGHT_BYTES_MAX // NAME_BYTES)]
    together(names, lambda name: commit(site.lab.admin, name, "debits", 1)).checked()

    assert site.back_up(tmp_path, 300).code == 0

    assert site.groups_in_holds == {"writer", *names}
    assert site.holds_s == [pytest.approx(ROUND_TRIPS * 0.3 + cut.DRAIN_S_FIRST, abs=0.1)]


def test_a_line_that_is_too_slow_for_a_hold_is_blamed_and_not_the_brokers(site, tmp_path):
    outcome = site.back_up(tmp_path, 2 * HOLD_MS_MAX // ROUND_TRIPS)

    assert (outcome.code, "run the command nearer to the cluster" in outcome.err) == (1, True)
