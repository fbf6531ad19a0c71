# The public paths of release 0.2.0.  `io/moved.py` resolves them at run time, which type checkers and editors cannot
# see.
