"""This package holds the TLA+ specifications, and the tools that check them and compare the code with them.

The tools work on modules, configurations, states and steps, and are independent of the broker's core.

Invariant: `check` gives the same result as TLC for a module and a configuration.
"""
