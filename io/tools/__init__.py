"""This package has the work behind the commands and the console. It parses no arguments and prints nothing."""
