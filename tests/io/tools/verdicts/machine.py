"""The state machine "A group's verdict is true".

    python -m tests.io.tools.verdicts.machine --minutes 20

It draws what a few applications do, phase after phase, while the lag monitor watches them. At every reading, each cause
that the monitor names must have happened. Once an application has kept its habits for long enough, its status must be
right too, and so must the alerts, which Prometheus's own engine computes from the monitor's pages at the end.

The truth comes from each `Application`'s ledger. Of the monitor, only what users see is used: gauges and sentences.
"""

import argparse
import random
import re
import tempfile
import time
from math import inf
from pathlib import Path

import pytest
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule, run_state_machine_as_test

from odradek.io.tools.causes.note_sentences import LOSS_MS
from odradek.io.tools.causes.watch import CauseWatch
from odradek.io.tools.lag.metrics import exposition
from odradek.io.tools.lag.monitor import Monitor
from tests.io.tools.verdicts import application as world
from tests.io.tools.verdicts.application import RATE, TICK_S, Application, Habits, Traffic
from tests.support.lab_checks import measuring
from tests.support.promtool import require_promtool, run_rule_tests
from tests.support.tool_lab import ADMIN, ToolLab

EXAMPLES_PER_SEED = 10
STEPS = 3
APPLICATIONS = 4
OK, WARN, ERR = 1, 2, 3
ANY_STATUS = {OK, WARN, ERR, None}
STALLED, FALLS_BEHIND = "OdradekGroupStalled", "OdradekGroupFallsBehind"
LOSS_TICKS = LOSS_MS // 1000 // TICK_S

SETTLE_TICKS = 110
"""A trend that bursts hide needs 64 commits to show, and its alert 30 more ticks to fire."""
SHORT_TICKS = 12
CHECKED_TICKS = 6
CRAWL_COMMITS = 4
BACKLOG_RECORDS = 15 * RATE
"""More records than wait between the rarest commits of a group that keeps up."""

SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    "group.max.session.timeout.ms": str(world.SESSION_MS),
    "transaction.max.timeout.ms": str(world.SESSION_MS),
    "connections.max.idle.ms": str(world.SESSION_MS),
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
}

TRAFFIC = st.builds(Traffic, st.sampled_from([1, 5, 0]), st.sampled_from(["", "", "commit", "abort", "open"]))
WORKING = st.builds(
    Habits()._replace,
    speed=st.sampled_from([inf, RATE + 2, RATE - 1, 1]),
    commits_every=st.sampled_from([1, 4, 10]),
    is_member=st.sampled_from([True, True, False]),
    reset=st.sampled_from(["earliest", "latest"]),
)
FAULTS = [
    *(Habits(state) for state in (world.HANGS, world.PAUSES, world.RETRIES, world.DIES, world.CRASHES, world.RESTS)),
    *(Habits(commits=commits) for commits in ("nothing", "too much")),
    *(Habits(subscription=topic) for topic in (world.MISSPELT, world.CREATED, world.MOVED)),
]
EVENTS = st.sampled_from(["", "", "backlog", "loss", "rewind"])
CHANGE = st.tuples(TRAFFIC, WORKING | st.sampled_from(FAULTS), EVENTS)


class Watched:
    """An application, with what the monitor has said of it and what it should."""

    def __init__(self, application: Application) -> None:
        self.app = application
        self.changed_at = 0
        self.is_blameless = True
        """Whether it has kept up, caught up or rested all its life."""
        self.lag_may_mislead = False
        """Whether its backlog may have so many more or fewer markers and aborted records than the new writes, that the
        lag can shrink while more records wait, or grow while fewer do."""
        self._offsets_per_record_max = 1.0
        self.left_at_offset: int | None = None
        """The committed offset when the group turned to another topic, unless a member has come back since."""
        self.gauges: list[dict[str, float]] = []
        self.alerts: dict[int, set[str]] = {}
        """The alerts of which one must fire at a tick; none may if the set is empty."""

    def change(self, traffic: Traffic, habits: Habits, event: str) -> None:
        app = self.app
        if not app.stores_offsets:  # Its fetches are all that shows it, so it does nothing that they cannot show.
            state = habits.state if habits.state in (world.PAUSES, world.RETRIES, world.DIES) else world.WORKS
            habits = Habits(state, habits.speed, commits="nothing", reset=habits.reset)
        if app.tick:
            # A group that slows its commits, or leaves membership, rightly looks stalled or stopped for a while.
            self.is_blameless &= (habits.commits_every, habits.is_member) == (
                app.habits.commits_every,
                app.habits.is_member,
            )
        if app.habits.subscription in (world.MOVED, world.CREATED):
            self.left_at_offset = app.committed
        if habits.is_member and habits.state != world.RESTS:
            self.left_at_offset = None
        app.change(traffic, habits)
        if event in ("backlog", "loss"):
            app.write(100 * RATE if event == "backlog" else 10 * RATE)
        if event == "loss":
            app.delete_unread()
        if event == "rewind" and app.stores_offsets:
            app.rewind()
        growth = traffic.offsets_per_tick
        may_seem_slow = RATE < habits.speed < growth
        may_seem_fast = habits.speed < RATE and 0 < growth < habits.speed * self._offsets_per_record_max + 1
        self.lag_may_mislead = app.unread > BACKLOG_RECORDS and (may_seem_slow or may_seem_fast)
        self._offsets_per_record_max = max(self._offsets_per_record_max, growth / RATE)
        is_in_time = self.keeps_up and not self.lag_may_mislead
        self.is_blameless &= event != "loss" and (is_in_time or habits.state == world.RESTS)
        self.changed_at = app.tick

    @property
    def shows_its_topic(self) -> bool:
        """A group that had turned to another topic shows its return only by a member or by a commit."""
        return self.app.habits.subscription == world.OWN and self.left_at_offset != self.app.committed

    @property
    def reads(self) -> bool:
        app, habits = self.app, self.app.habits
        shows_it = habits.commits == "position" or not app.stores_offsets
        return habits.state == world.WORKS and habits.subscription == world.OWN and shows_it and app.open_from is None

    @property
    def keeps_up(self) -> bool:
        """Whether the consumer is faster than the producer, however much it has left."""
        traffic = self.app.traffic
        return self.reads and (not traffic.every or (self.app.habits.speed > RATE and traffic.ending != "open"))

    def expected(self, may_read: bool) -> tuple[set[float | None], set[str] | None]:
        """The statuses that are right once the habits have lasted, and the alerts. None allows any alert."""
        app, habits = self.app, self.app.habits
        # Without Read, a few offsets behind a transaction may be markers for all that the monitor knows.
        is_visible = app.unread > (0 if may_read else 1)
        if habits.subscription == world.MOVED:
            return {OK}, set()
        if habits.subscription == world.MISSPELT:
            return ({ERR}, {STALLED}) if is_visible else ({WARN, ERR, None}, None)
        if habits.subscription == world.CREATED:
            return {WARN} if app.traffic.every else {OK, WARN}, set()
        if not self.shows_its_topic:
            return ANY_STATUS, set()
        if habits.state == world.RESTS:
            return {ERR} if is_visible else ANY_STATUS, set()
        if app.committed > app.end:
            return {ERR}, {STALLED} if habits.is_member and habits.state != world.CRASHES else None
        if app.open_from is not None and app.processed_at > self.changed_at + SHORT_TICKS:
            return ANY_STATUS, None  # It has had a backlog before the transaction.
        if self.reads and self.lag_may_mislead:
            return {OK, WARN, None}, None
        if self.keeps_up:
            # Without Read, a commit that stops before a marker does not show that the group has caught up.
            is_before_marker = not app.unread and app.position < app.end
            may_be_unsure = is_before_marker or (app.traffic.ending and habits.speed < inf)
            return {OK, None} if may_be_unsure and not may_read else {OK}, set()
        if self.reads:
            return {WARN, ERR}, None if app.passed_quiet_at > self.changed_at + SHORT_TICKS else {FALLS_BEHIND}
        if is_visible and habits.is_member:
            return {ERR}, {STALLED}
        return ({WARN, ERR, None}, None) if is_visible else (ANY_STATUS, None)

    def check_causes(self, gauges: dict[str, float], reason: str) -> None:
        app = self.app
        fetched_at = app.fetches[-1][0] if app.fetches else -inf
        has_lost, has_skipped = (app.tick - at <= LOSS_TICKS + 1 for at in (app.lost_at, app.skipped_at))
        truths = {
            "does not fetch": fetched_at < app.tick,
            "again and again": fetched_at >= app.tick - 2 and len({offset for _, offset in app.fetches[-3:]}) == 1,
            "no heartbeat": app.heard_at < app.tick,
            "stays at offset|does not commit|does not move": app.unread > 0,
            "deleted before": has_lost,
            "skipped": has_skipped,
            "beyond the end": app.committed > app.end,
            "open transaction": app.open_from is not None,
            "no member has a": app.habits.subscription == world.MISSPELT,
            "falls behind|lag grows": app.unread > 0,
        }
        for words, is_true in truths.items():
            assert is_true or not re.search(words, reason), f"untrue: {words}"
        assert has_lost or not gauges["odradek_group_lost_records"]
        if app.tick - app.skipped_at < LOSS_TICKS and app.habits.is_member and app.skipped_at > self.changed_at:
            assert gauges.get("odradek_group_skipped_records") == len(app.skipped), "skipped records are not counted"

    def check_crawl(self, status: float | None) -> None:
        """A consumer that is far too slow for a steady producer need not settle to lose its OK."""
        app = self.app
        if self.reads and (app.habits.speed, app.traffic.every) == (1, 1) and app.traffic.ending != "open":
            assert status != OK or app.tick - self.changed_at <= CRAWL_COMMITS * app.habits.commits_every, "it crawls"

    def check_settled(self, status: float | None, reason: str, may_read: bool) -> None:
        app = self.app
        statuses, alerts = self.expected(may_read)
        if app.tick - app.lost_at <= LOSS_TICKS + 1:
            assert status != OK or not self.shows_its_topic or app.lost_at < app.tick - LOSS_TICKS + 1
            return
        assert status in statuses, f"the status should be one of {statuses}"
        if alerts is not None:
            self.alerts[app.tick] = alerts
        is_stuck = statuses == {ERR} and app.habits.subscription == world.OWN and app.committed <= app.end
        if is_stuck and app.open_from is None and app.habits.state not in (world.RESTS, world.CRASHES):
            assert f"member {app.name} " in reason, "a stall names its member"
            assert f"offset {app.committed}" in reason or not app.stores_offsets, "a stall names its offset"
            words = {world.PAUSES: "does not fetch", world.RETRIES: "again and again", world.DIES: "no heartbeat"}
            if app.position > app.offsets[-1]:  # It has processed all, so it has nothing to retry.
                del words[world.RETRIES]
            assert words.get(app.habits.state, "does not commit") in reason

    def rule_test(self) -> dict[str, object]:
        """A unit test for promtool, over all that the monitor has served about the group."""
        name, checks = self.app.name, []
        for tick, alerts in self.alerts.items():
            firing = f'ALERTS{{alertstate="firing",consumergroup="{name}",alertname=~"{"|".join(alerts) or ".+"}"}}'
            expected = [{"labels": "{}", "value": 1}] if alerts else []
            checks.append({"expr": f"group({firing})", "eval_time": f"{(tick - 1) * TICK_S}s", "exp_samples": expected})
        series = [
            {
                "series": f'{gauge}{{job="odradek-lag",consumergroup="{name}"}}',
                "values": " ".join(str(page.get(gauge, "stale")) for page in self.gauges),
            }
            for gauge in sorted({gauge for page in self.gauges for gauge in page})
        ]
        return {"interval": f"{TICK_S}s", "input_series": series, "promql_expr_test": checks}


class VerdictIsTrue(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        require_promtool()
        self.patch = pytest.MonkeyPatch()
        self.watched: list[Watched] = []

    @initialize(may_read=st.booleans(), changes=st.tuples(*[CHANGE] * APPLICATIONS))
    def begin(self, may_read, changes):
        self.may_read, self.user = may_read, ADMIN if may_read else "console"
        self.lab = lab = ToolLab(self.patch, 1, users=["console"], settings=SETTINGS)
        lab.allow("console", "DESCRIBE CLUSTER", "DESCRIBE TOPIC *", "DESCRIBE GROUP *")
        self.client = lab.client(self.user)
        self.monitor = Monitor(interval_s=TICK_S)
        self.causes = CauseWatch(groups_per_poll=100, seconds_per_poll=2.0, reads_records=False)
        for number in range(APPLICATIONS):
            self.watched.append(Watched(Application(lab, f"app{number}", stores_offsets=number > 0)))
        # Each group begins well, and so has a committed offset.
        good = [Habits(commits_every=habits.commits_every, is_member=habits.is_member) for _, habits, _ in changes]
        self.live([(Traffic(), habits, "") for habits in good], SHORT_TICKS)
        self.habits_last(changes)

    @rule(changes=st.tuples(*[CHANGE] * APPLICATIONS))
    def habits_last(self, changes):
        self.live(changes, SETTLE_TICKS)
        self.check_command()

    @rule(changes=st.tuples(*[CHANGE] * APPLICATIONS))
    def habits_pass(self, changes):
        self.live(changes, SHORT_TICKS)

    def live(self, changes, ticks):
        for watched, change in zip(self.watched, changes, strict=True):
            watched.change(*change)
        with measuring():
            for _ in range(ticks):
                self.tick()

    def tick(self):
        began_ms = self.lab.now_ms
        for watched in self.watched:
            watched.app.consume()
        self.lab.sleep(1)
        for watched in self.watched:
            watched.app.produce()
        self.lab.sleep(1)
        report = self.causes.poll(self.client, self.monitor.poll(self.client))
        page = exposition(report)
        for watched in self.watched:
            app, reason = watched.app, report.groups[watched.app.name].reason
            found = re.findall(rf'(?m)^(odradek_\w+){{consumergroup="{app.name}"}} (\S+)$', page)
            gauges = {gauge: float(value) for gauge, value in found}
            status = gauges.get("odradek_group_status")
            watched.gauges.append(gauges)
            if watched.is_blameless:
                watched.alerts[app.tick] = set()
            try:
                watched.check_causes(gauges, reason)
                watched.check_crawl(status)
                if app.tick - watched.changed_at > SETTLE_TICKS - CHECKED_TICKS:
                    watched.check_settled(status, reason, self.may_read)
            except AssertionError as error:
                error.add_note(f"{app.name} at tick {app.tick}, with {app.unread} unread: {status}, {reason!r}")
                error.add_note(f"since tick {watched.changed_at}: {app.traffic}, {app.habits}")
                raise
        self.lab.sleep(TICK_S - (self.lab.now_ms - began_ms) / 1000)

    def check_command(self):
        """A command that has no history may be unsure, but not wrong. The applications wait for it, so it is quick."""
        rows = {row["group"]: row for row in self.lab.ok("group list --status --watch 0.5 -o json", self.user).objects}
        for watched in self.watched:
            app, row = watched.app, rows[watched.app.name]
            statuses, _ = watched.expected(self.may_read)
            if statuses == {ERR}:
                assert row["status"] != "OK", (row, app.traffic, app.habits)
            elif statuses == {OK} and app.stores_offsets and app.tick - app.lost_at > LOSS_TICKS + 1:
                assert row["status"] in ("OK", None), (row, app.traffic, app.habits)

    def teardown(self):
        self.patch.undo()
        if self.watched:
            with tempfile.TemporaryDirectory() as folder:
                run_rule_tests(Path(folder), [watched.rule_test() for watched in self.watched if watched.gauges])


def search(number: int, examples: int, *, shrinks: bool = False) -> None:
    """Run the examples of one seed."""

    @seed(number)
    class Machine(VerdictIsTrue):
        pass

    phases = [Phase.generate, Phase.shrink] if shrinks else [Phase.generate]
    options = {"deadline": None, "database": None, "derandomize": False, "suppress_health_check": list(HealthCheck)}
    run_state_machine_as_test(
        Machine, settings=settings(max_examples=examples, stateful_step_count=STEPS, phases=phases, **options)
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=0, help="begin seeds for this much CPU time (one seed)")
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="the first seed (a fresh one)")
    parser.add_argument("--shrink", action="store_true", help="make a failing example smaller")
    args = parser.parse_args()
    for number in range(args.seed, args.seed + 10**6):
        print(f"seed {number}, after {time.process_time() / 60:.1f} CPU minutes", flush=True)
        search(number, EXAMPLES_PER_SEED, shrinks=args.shrink)
        if time.process_time() >= args.minutes * 60:
            break
    print("No failure.")


if __name__ == "__main__":
    main()
