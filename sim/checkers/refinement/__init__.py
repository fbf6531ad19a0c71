"""This package checks the broker's code against its TLA+ specifications: every step of a component of the broker must
be a step that the component's specification allows.

For each specification, one file maps the component's attributes to variables, and its events and effects to labelled
actions; `walk.py` checks them. In this package, a component is called a "machine", and it "shows" the values that this
mapping gives.
"""
