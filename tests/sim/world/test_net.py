"""Connections: ordered bytes that may stall, and may break at any byte."""

from functools import partial

from odradek.core.types import MS
from odradek.sim.world import World
from odradek.sim.world.net import Net


class Side:
    def __init__(self) -> None:
        self.data = bytearray()
        self.pieces = 0
        self.ends = 0

    def arrived(self, conn, data) -> None:
        self.data += data
        self.pieces += 1

    def broke(self, conn) -> None:
        self.ends += 1


class Server(Side):
    listening = True

    def accepts(self, port) -> bool:
        return self.listening

    def opened(self, conn):
        return self


class Pair:
    def __init__(self, seed: str = "1", cuts: bool = False) -> None:
        self.world = World(seed)
        self.net = Net(self.world, {"delay_us_min": 20, "delay_us_max": 20_000, "cuts": cuts})
        self.server = self.net.listeners["n1", 9092] = Server()
        self.client = Side()
        self.conn = None

    def dial(self, port: int = 9092):
        self.net.dial("c1", "n1", port, self.client, lambda conn: setattr(self, "conn", conn))
        self.run()
        return self.conn

    def run(self, until_ms: int = 1 << 40) -> None:
        while self.world.next is not None and self.world.next <= until_ms * MS:
            self.world.pop()


def test_bytes_arrive_whole_and_in_order_however_they_are_cut():
    pair = Pair(cuts=True)
    conn = pair.dial()
    sent = b"".join(number.to_bytes(4, "big") for number in range(300))

    for at in range(0, len(sent), 100):
        conn.send(True, sent[at : at + 100])
    pair.run()

    assert bytes(pair.server.data) == sent
    assert pair.server.pieces > 12


def test_a_reset_loses_an_unknown_suffix_and_each_end_learns_of_it_once():
    lengths = set()
    for seed in range(60):
        pair = Pair(str(seed), cuts=True)
        conn = pair.dial()
        conn.send(True, bytes(range(200)))
        conn.reset(0.5)
        pair.run()

        assert bytes(range(200)).startswith(bytes(pair.server.data))
        assert (pair.client.ends, pair.server.ends) == (1, 1)
        lengths.add(len(pair.server.data))

    assert len(lengths) > 5


def test_what_was_sent_before_a_close_in_order_still_arrives():
    pair = Pair()
    conn = pair.dial()
    conn.send(False, b"last words")
    conn.close(by_server=True)
    pair.run()

    assert bytes(pair.client.data) == b"last words"
    assert (pair.client.ends, pair.server.ends) == (1, 1)


def test_a_black_hole_one_way_holds_back_and_lets_go_in_order():
    pair = Pair()
    conn = pair.dial()
    pair.net.block(("*", "n1"), 500)
    conn.send(True, b"one ")
    conn.send(False, b"the other way is open")
    conn.send(True, b"two")
    pair.run(pair.world.now // MS + 400)
    assert (bytes(pair.server.data), bytes(pair.client.data)) == (b"", b"the other way is open")

    pair.run()

    assert bytes(pair.server.data) == b"one two"


def test_who_does_not_listen_or_refuses_is_not_connected_to():
    pair = Pair()
    pair.server.listening = False
    assert pair.dial() is None
    pair.server.listening = True
    assert pair.dial(9093) is None
    pair.net.refuse("n1", 100)
    assert pair.dial() is None


def test_a_dead_process_learns_of_nothing():
    pair = Pair()
    pair.dial()

    pair.net.died("n1")
    pair.run()

    assert (pair.client.ends, pair.server.ends) == (1, 0)
    assert not pair.net.conns


def test_a_death_is_heard_of_when_the_way_is_open_and_not_before():
    pair = Pair()
    pair.dial()
    pair.net.block(("n1", "c1"), 500)

    pair.net.died("n1")
    pair.run(pair.world.now // MS + 400)
    assert pair.client.ends == 0

    pair.run()
    assert pair.client.ends == 1


def test_the_last_words_of_a_killed_process_arrive_unless_it_had_bytes_unread():
    whole, words = 0, b"last words, in many pieces"
    for seed in range(60):
        pair = Pair(str(seed), cuts=True)
        pair.dial().send(False, words)
        pair.net.died("n1")
        pair.run()

        assert words.startswith(bytes(pair.client.data))
        assert pair.client.ends == 1
        whole += pair.client.data == words

    assert 30 < whole < 60


def test_a_request_that_stood_still_may_arrive_behind_newer_ones_of_who_gave_it_up():
    late = 0
    for seed in range(60):
        pair = Pair(str(seed))
        old, net = pair.dial(), pair.net
        net.block(("c1", "n1"), 500)
        old.send(True, b"old")
        old.close(by_server=False)
        anew = partial(net.dial, "c1", "n1", 9092, Side(), lambda conn: conn.send(True, b"new"))
        pair.world.after(501 * MS, "test", anew)
        pair.run()

        assert pair.server.data in (b"oldnew", b"newold")
        late += pair.server.data == b"newold"

    assert late > 20


def test_after_a_power_cut_nobody_says_anything_until_the_machine_is_back_and_bytes_come_to_it():
    pair = Pair()
    conn = pair.dial()
    pair.net.died("n1", power=True)
    conn.send(True, b"are you there?")
    assert pair.dial() is None
    assert (pair.client.ends, pair.net.conns) == (0, {1: conn})

    pair.net.powered_on("n1")
    pair.run()

    assert (pair.client.ends, pair.server.data, pair.net.conns) == (1, b"", {})


def test_who_says_nothing_to_a_machine_that_lost_power_never_hears_of_it():
    pair = Pair()
    conn = pair.dial()
    pair.net.died("n1", power=True)
    pair.net.powered_on("n1")
    pair.run()
    assert pair.client.ends == 0

    conn.send(True, b"at last")
    pair.run()

    assert pair.client.ends == 1


def test_what_had_not_left_a_machine_is_lost_with_its_power():
    pair = Pair()
    conn = pair.dial()
    pair.net.block(("n1", "c1"), 500)
    conn.send(False, b"never")
    conn.close(by_server=True)

    pair.net.died("n1", power=True)
    pair.net.powered_on("n1")
    pair.run()

    assert (pair.client.data, pair.client.ends) == (b"", 0)


def test_bytes_for_a_process_that_is_gone_take_its_late_words_with_them():
    pair = Pair()
    conn = pair.dial()
    pair.net.block(("n1", "c1"), 500)
    conn.send(False, b"late words")
    conn.close(by_server=True)
    conn.send(True, b"a question")

    pair.run()

    assert (pair.client.data, pair.client.ends) == (b"", 1)


def test_nothing_overtakes_what_a_clog_held_back_when_it_was_about_to_land():
    for seed in range(60):
        pair = Pair(str(seed), cuts=True)
        conn = pair.dial()
        sent = bytes(range(250))
        pair.world.after(3 * MS, "test", lambda pair=pair: pair.net.block(("*", "n1"), 4))
        conn.send(True, sent)
        pair.run()

        assert bytes(pair.server.data) == sent


def test_a_lost_large_message_holds_up_only_its_own_direction_and_connection():
    pair = Pair()
    stuck, other = pair.dial(), pair.dial()
    pair.net.lose_large(("n1", "*"), 4, 5000)
    stuck.send(False, b"large")
    stuck.send(False, b"late")
    stuck.send(True, b"large")
    other.send(False, b"tiny")
    pair.run(4000)
    assert (pair.client.data, pair.server.data) == (b"tiny", b"large")

    pair.run()

    assert pair.client.data == b"tinylargelate"


def test_a_server_that_accepts_no_connection_keeps_its_open_ones():
    pair = Pair()
    old = pair.dial()
    pair.net.accept_none("n1", 60_000)

    assert pair.dial() is None
    old.send(True, b"hello")
    pair.run()
    assert pair.server.data == b"hello"
    pair.net.heal()
    assert pair.dial() is not None
