"""An overlay behaves as a disk, and leaves the real one alone."""

from random import Random

from odradek.core import effects as ef
from odradek.core.offline.overlay import Overlay
from odradek.io.tools.offline.durable import DurableFiles


def test_reads_see_appends_and_truncations_that_the_file_does_not_get(tmp_path):
    rng = Random(1)
    real = rng.randbytes(50)
    (tmp_path / "f").write_bytes(real)
    for _ in range(50):
        disk, model = Overlay(DurableFiles(tmp_path)), real
        for _ in range(4):
            cut, more, at, size = (
                rng.randrange(90),
                rng.randbytes(rng.randrange(30)),
                rng.randrange(70),
                rng.randrange(70),
            )
            disk.perform(ef.Truncate("f", cut, None))
            disk.perform(ef.Append("f", (more,), None))
            model = model[:cut] + more
            assert disk.read("f", at, size) == model[at : at + size]
            assert disk.perform(ef.List(None)) == (("f", len(model)),)
    assert (tmp_path / "f").read_bytes() == real
