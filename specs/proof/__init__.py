"""This package proves the invariants of a TLA+ module by induction, with the solver z3 from the extra `specs`."""
