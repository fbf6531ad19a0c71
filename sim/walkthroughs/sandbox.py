"""A sandbox is the simulated world of one walkthrough: its clock, its network, and its ways to state an expectation.

A walkthrough is a scripted test that acts out a part of the manual on a small simulated cluster. It is an ordinary
function: whenever it waits, the sandbox runs the world until the wait is over. Walkthroughs follow the main run of a
seed, so that every fleet of seeds also tries them with new timings.

Invariant: a walkthrough depends only on the seed and on its name, and every wait in it has a bound.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final, NoReturn

from odradek.core.types import MS
from odradek.sim.world import Violation, World
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.net import Net

WAIT_MS: Final = 20_000
"""The bound of a wait for which the manual promises no time."""
MARGIN_MS: Final = 400
"""The distance from a deadline at which a walkthrough checks that something has happened, or has not happened yet."""
POLL_MS_FIRST: Final = 25
ACTIONS_MAX: Final = 400_000
"""A walkthrough that schedules more callbacks than this has met a busy loop."""
NET: Final = {"delay_us_min": 20, "delay_us_max": 1000, "cuts": False}
"""The settings of the simulated network, which is fast and splits no message into packets."""
SHOWN_CHARS_MAX: Final = 400
BOOT_MS: Final = 1000
"""The reading of a simulated machine's clock when the world begins."""


class InnerWorld(World):
    """This world has a clock of its own, and records its steps in the world of the seed's main run. So they are part
    of the hash by which two runs are compared, and `sim explain` shows them."""

    def __init__(self, outer: World, name: str) -> None:
        super().__init__(f"{outer.seed}/{name}")
        self.outer = outer

    def stepped(self, subject: str, event: Any, effects: Any) -> None:
        self.outer.stepped(subject, event, effects)

    def step(self, subject: str, text: str, event: Any = None, effects: Any = None) -> None:
        self.outer.step(subject, f"{text} (at {self.clock} of the walkthrough)", event, effects)


class Sandbox:
    """The world of one walkthrough. `rule` is its name, which the Violation of a failed expectation carries."""

    def __init__(self, outer: World, rule: str) -> None:
        self.rule = rule
        self.notes: dict[str, int] = {}
        """How often the nodes have logged each message. The walkthrough's clusters count them here."""
        self.world = InnerWorld(outer, rule)
        self.rng = self.world.stream("walkthrough")
        self.net = Net(self.world, NET)
        self.at_end: list[Callable[[], None]] = []
        """The functions that run when the walkthrough has returned, the last one first."""

    @property
    def now_ms(self) -> int:
        """The wall clock, on which all machines of the sandbox agree."""
        return EPOCH_WALL_MS + BOOT_MS + self.world.now // MS

    def happens(self, probability: float = 0.5) -> bool:
        """Draw whether an optional part of the walkthrough takes place."""
        return self.rng.random() < probability

    def run_until(self, reached: Callable[[], object], ms: int = WAIT_MS) -> bool:
        """Run the world until a condition holds, which is tested after every action. Returns False after `ms`."""
        world = self.world
        end = world.now + ms * MS
        while not reached():
            if world.next is None or world.next > end:
                world.now = end
                return False
            if world.happenings > ACTIONS_MAX:
                raise Violation("LoopsProgress", f"{self.rule} has not ended after {ACTIONS_MAX:,} actions")
            world.pop()
        return True

    def sleep(self, ms: int) -> None:
        self.world.step(self.rule, f"waits {ms} ms")
        self.run_until(lambda: False, max(ms, 0))

    def sleep_until_next_millisecond(self) -> None:
        """Run the world until the instant at which `now_ms` changes."""
        world = self.world
        end = (world.now // MS + 1) * MS
        world.run_before(end, ACTIONS_MAX)
        world.now = end

    def fail(self, what: str) -> NoReturn:
        raise Violation(self.rule, f"{what} (at {self.world.clock} of the walkthrough)")

    def require(self, holds: object, otherwise: str) -> None:
        if not holds:
            self.fail(otherwise)

    def expect(self, what: str, actual: object, promised: object) -> None:
        """Fail unless `actual` equals `promised`. Of two lists, the failure shows the entries from the first
        difference on."""
        if actual == promised:
            return
        if isinstance(actual, list) and isinstance(promised, list):
            first = next(at for at in range(len(actual) + 1) if actual[at : at + 1] != promised[at : at + 1])
            what += f", from entry {first} on"
            actual, promised = actual[first:], promised[first:]
        self.fail(f"{what}: {repr(actual)[:SHOWN_CHARS_MAX]}, but {repr(promised)[:SHOWN_CHARS_MAX]} is promised")

    @contextmanager
    def takes(self, what: str, ms: int, margin_ms: int = 40) -> Iterator[None]:
        """Fail unless the block lasts `ms`, give or take `margin_ms`."""
        began_ms = self.now_ms
        yield
        took_ms = self.now_ms - began_ms
        self.require(abs(took_ms - ms) <= margin_ms, f"{what} takes {took_ms} ms, but {ms} ms are promised")

    def eventually(self, what: str, read: Callable[[], object], promised: object = True, ms: int = WAIT_MS) -> None:
        """Fail unless `read` returns `promised` within `ms`. The pause between two calls doubles, up to a
        twentieth of `ms`."""
        end_ms = self.now_ms + ms
        pause_ms = POLL_MS_FIRST
        while (actual := read()) != promised and self.now_ms < end_ms:
            self.sleep(min(pause_ms, end_ms - self.now_ms))
            pause_ms = min(2 * pause_ms, max(POLL_MS_FIRST, ms // 20))
        self.expect(f"{what}, after {ms} ms", actual, promised)


ScriptsByFeature = dict[str, tuple[Callable[[Sandbox], None], ...]]
"""The functions of some walkthroughs, by the name of the feature that they check."""
