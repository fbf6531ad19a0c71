"""This module says whether a broker can run on this operating system. The driver needs the file calls of Unix, and
Windows cannot even import it."""

import os

UNIX = hasattr(os, "pread")
"""False on Windows, where only clients and the simulator run."""

USE_WSL = "the broker needs Linux or macOS: on Windows, run this in WSL (wsl --install)"
