"""This package has the options and the output of every command of `odradek`."""
