"""Files of offsets and of reassignments: forms in which they are saved, and the line of an error."""

import pytest

from odradek.io.base.errors import Failed
from odradek.io.tools.formats.json_files import json_rows, whole_number
from odradek.io.tools.groups.offset_files import offsets_file


@pytest.mark.parametrize(
    "data",
    [
        b"t,0,5\nt,1,7\n  \n",
        b"t;0;5\r\n;;\r\nt;1;7",
        b'Topic,Partition,Offset\n"t", "0", 5,\nt ,1,7,\n',
        "t\t0\t5\r\nt\t1\t7\r\n".encode("utf-8-sig"),
    ],
)
def test_offsets_are_read_as_spreadsheets_save_them(tmp_path, data):
    (tmp_path / "o.csv").write_bytes(data)

    assert offsets_file(str(tmp_path / "o.csv")) == [("", ("t", 0), 5), ("", ("t", 1), 7)]


@pytest.mark.parametrize("line", ["t,1", "t,1,7.5", "t,1,1E+06", "g,t,1,7,8", "t,1,1,234", "t,one,7", '"'])
def test_a_wrong_offset_names_its_line(tmp_path, line):
    (tmp_path / "o.csv").write_text(f"t,0,5\n\n{line}\n")

    with pytest.raises(Failed, match="line 3"):
        offsets_file(str(tmp_path / "o.csv"))


@pytest.mark.parametrize(("row", "why"), [("{}", '"n" is missing'), ('{"n": 1.5}', "1.5 is"), ('{"n": true}', "true")])
def test_a_wrong_row_of_json_names_its_line(tmp_path, row, why):
    (tmp_path / "p.json").write_text(f'{{"a": {{"b": "}}\\"{{"}},\r\n"rows": [\r\n{{"n": "1", "c": {{}}}},\r\n{row}]}}')

    with pytest.raises(Failed, match=f"line 4: {why}"):
        json_rows(str(tmp_path / "p.json"), "rows", "{…}", lambda fields: whole_number(fields["n"]))
