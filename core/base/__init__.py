"""What all parts of a node share: the output of a step, timers, the scheduler of long work, and notes."""
