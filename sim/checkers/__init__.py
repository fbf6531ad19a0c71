"""This package has the checkers, which watch a simulated run and fail it when a rule is broken."""
