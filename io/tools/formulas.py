"""This module recognizes text that a spreadsheet would run as a formula if it were a cell of a CSV file."""

FORMULA = ("=", "+", "-", "@", "＝", "＋", "－", "＠")
"""The characters with which a formula begins in a spreadsheet."""


def is_formula(text: str) -> bool:
    """Whether a cell needs an apostrophe in front."""
    return text.startswith(("\t", "\r", "\n")) or text.lstrip().startswith(FORMULA)
