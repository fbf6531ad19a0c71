"""`sim explain` and the box of a failure can be read and searched."""

import re
from io import StringIO

import attrs

from odradek.sim.plans.draw import draw_fixed
from odradek.sim.report.box import WIDTH, box
from odradek.sim.report.explain import explained
from odradek.sim.run import WRONG, Enough
from tests.sim.plans.test_shrink import outcome

LINES = 1500


class FirstLines(StringIO):
    """This file ends the run when it has `LINES` lines."""

    lines = 0

    def write(self, text):
        self.lines += text.count("\n")
        if self.lines > LINES:
            raise Enough
        return super().write(text)


def test_the_fetches_of_followers_name_their_topics():
    plan = draw_fixed("3", 4000, within=True, nodes=3)
    text = FirstLines()

    explained(plan, "", 0, text, "")

    # Nodes send their own requests on connections with negative numbers.
    fetched = set(re.findall(r"send #-\d+ Fetch v\d+ c\d+ (\S*)-\d+ ", text.getvalue()))
    standard_topics = {topic.name for topic in plan.topics}
    assert fetched & standard_topics
    assert fetched - standard_topics - {"__consumer_offsets"} == {"__cluster_metadata"}


def test_each_line_of_a_failure_stays_inside_the_box():
    failure = attrs.evolve(outcome(WRONG, "StepAllowed"), what=f"a false conjunct:\n{'x' * WIDTH}\nhw = 3")

    _, *inside, _ = box(failure, "1", "sim run --seed 1").splitlines()

    assert all(line.startswith("│") and len(line) <= WIDTH for line in inside)
    assert any(line.endswith("  hw = 3") for line in inside)
