"""This package has the walkthroughs about replicas, the controller and the metadata quorum."""
