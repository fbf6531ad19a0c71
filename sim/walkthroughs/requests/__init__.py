"""This package has the walkthroughs about the requests that write, read and describe topics."""
