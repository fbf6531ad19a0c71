"""Odradek's tests. The benchmarks, soaks and other programs among them are about Odradek's own behaviour too."""

import os

os.environ.setdefault("ODRADEK_EMULATE_KAFKA", "false")
