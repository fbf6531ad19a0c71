"""What the user is shown about a step that removes, overwrites or resets something.

The commands, the shims and the console all describe such a step with a `DestructiveStep`, and show it together with
the name of the cluster. `steps.py` has the descriptions, and `settings.py` finds out what a change of settings ends.

Invariant: describing a step changes nothing, needs no further right, and never makes the step fail.
"""
