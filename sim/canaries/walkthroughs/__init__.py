"""This package has a planted bug for each walkthrough, and for the checkers that watch all walkthroughs."""
