"""This package is the model checker: it searches the states of a specification, and validates traces."""
