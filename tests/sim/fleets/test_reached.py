"""What runs never met is named."""

from pathlib import Path

import odradek.sim
from odradek.sim.clients.invalid_batches import REFUSED
from odradek.sim.fleets.reached import ALONE, ANYWHERE, unreached


def test_what_never_happened_is_named():
    tallies = dict.fromkeys((*ANYWHERE, *ALONE), 1)
    assert unreached(tallies) == []

    del tallies["batches of an old epoch refused"], tallies[ALONE[0]]

    assert unreached(tallies) == ["batches of an old epoch refused", ALONE[0]]
    assert unreached(tallies, nodes=3) == ["batches of an old epoch refused"]


def test_every_name_is_one_that_the_simulator_counts():
    clients = Path(odradek.sim.__path__[0]) / "clients"
    client_source = "".join(path.read_text() for path in sorted(clients.glob("*.py")))
    names = [what for what in (*ANYWHERE, *ALONE) if not what.startswith(REFUSED)]

    assert [what for what in names if f'count("{what}")' not in client_source] == []
