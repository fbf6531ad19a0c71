"""This package checks that a simulated run loses no acknowledged record without a reason.

The *account* says what became of each such record: it was read back at the end, was deleted by a rule such as
retention, or was lost in a way that the run's faults explain. `accounting` draws it up, from what `evidence` has
collected. The *plan* is the description of the run, with its topics and their settings.
"""
