"""The tests in `native/` run on Windows. On Linux, `test_wine.py` runs them with Wine."""

collect_ignore = ["native"]
