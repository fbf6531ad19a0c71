"""Files of samples are read as people save them."""

import json
from contextlib import suppress
from random import Random

import pytest

from odradek.sim.testing.command.setup.samples import numbered, read_file, samples_in
from odradek.sim.testing.judging.fields import flattened


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("form", ["%s\r\n\r\n%s\r\n", "[\r\n  %s,\r\n  %s\r\n]"])
def test_lines_and_arrays_give_their_samples_unchanged(form, encoding, tmp_path):
    (tmp_path / "samples").write_bytes((form % ('{"é": {n}}', '{"a": 1.10, "b": "{n%5}"}')).encode(encoding))

    samples = samples_in(read_file(tmp_path / "samples"))

    assert [numbered(sample, 7).decode() for sample in samples] == ['{"é": 7}', '{"a": 1.10, "b": "2"}']


def test_any_array_is_split_into_its_elements_and_any_damage_is_a_value_error():
    rng = Random(1)
    for _ in range(300):
        values = [{"".join(rng.choices('é…,]["\\\n ', k=4)): [rng.random(), None]} for _ in range(rng.randrange(4))]
        data = json.dumps(values, indent=rng.choice([None, 2]), ensure_ascii=False).encode()
        assert list(map(json.loads, samples_in(data))) == values

        at = rng.randrange(len(data))
        damaged = data[:at] + rng.randbytes(1) + data[at + 1 :]
        assert all(path.startswith("value") for path in flattened(value=damaged))
        with suppress(ValueError):
            assert all(isinstance(sample, bytes) for sample in samples_in(damaged))
