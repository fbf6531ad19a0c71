"""A node uses the last good address of a peer while look-ups fail, and a new one as soon as they succeed."""

from odradek.core.cluster.host_names import HostNames
from odradek.core.effects import Dial
from odradek.core.limits import Limits
from odradek.core.types import MS


class Driver:
    def __init__(self, **limits):
        self.look_ups, self.results, self.warnings = [], [], []
        self.now = self.conn = 0
        self.names = HostNames(
            Limits(**limits),
            self.look_ups.append,
            lambda dial, addresses, is_fresh, now: self.results.append((list(addresses), is_fresh)),
            lambda text, **fields: self.warnings.append(fields["host"]),
        )

    def dial(self, host="peer"):
        self.conn -= 1
        self.names.resolve(Dial(self.conn, host, 9092), self.now)

    def finish(self, *addresses):
        self.names.look_up_ended(self.look_ups.pop(), addresses, "" if addresses else "it fails", self.now)

    def wait(self, ms):
        self.now += ms * MS
        self.names.expire(self.now)


def knowing_the_peer(**limits):
    driver = Driver(**limits)
    driver.dial()
    driver.finish("old")
    driver.results.clear()
    driver.wait(10_000)
    return driver


def test_a_peer_that_has_moved_is_found_by_the_next_attempt():
    driver = knowing_the_peer()
    driver.dial()
    driver.finish("new")

    assert (driver.results, driver.warnings) == ([(["new"], True)], [])


def test_failed_look_ups_give_the_last_address_as_not_fresh_and_are_logged_once():
    driver = knowing_the_peer()
    for _ in range(3):
        driver.dial()
        driver.finish()

    assert (driver.results, driver.warnings) == ([(["old"], False)] * 3, ["peer"])


def test_a_look_up_that_hangs_delays_only_the_first_attempts_and_is_not_repeated():
    driver = knowing_the_peer()
    driver.dial()
    driver.wait(249)
    assert not driver.results
    driver.wait(1)
    driver.dial()
    driver.wait(0)

    assert (driver.results, driver.look_ups) == ([(["old"], False)] * 2, ["peer"])


def test_a_look_up_that_outlasts_its_attempt_serves_the_next_one():
    driver = Driver()
    driver.dial()
    driver.wait(7000)
    driver.finish("late")
    driver.dial()
    driver.wait(250)

    assert (driver.results, driver.warnings) == ([([], False), (["late"], True)], ["peer"])


def test_a_cancelled_attempt_is_not_resolved():
    driver = Driver()
    driver.dial()
    driver.names.cancel(driver.conn)
    driver.finish("unwanted")

    assert (driver.results, driver.names.deadline) == ([], None)


def test_the_least_recently_dialled_name_is_forgotten_at_the_bound():
    driver = knowing_the_peer(links_max=2)
    for host in ("second", "third"):
        driver.dial(host)
        driver.finish(host)
    driver.dial()
    driver.finish()

    assert driver.results[-1] == ([], False)
