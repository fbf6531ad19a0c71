"""The implementations for Windows of `base/system.py`, `base/file_calls.py` and `base/processes.py`.

Only those modules and `base/parent.py` import this package, and only on Windows.
"""
