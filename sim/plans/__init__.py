"""This package has the plan of a run, and draws, varies and shrinks such plans."""
