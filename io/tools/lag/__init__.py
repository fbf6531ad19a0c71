"""This package measures the lag of groups, and judges whether they keep up."""
