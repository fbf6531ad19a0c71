"""A service that is started as a script or a module, and whose work is done by a thread."""

import atexit
import json
import os
import sys
import threading
import time

from tests.sim.testing.application.archive import BUFFER


def log(value):
    with open(os.environ["LOG"], "a") as file:
        print(json.dumps(value), file=file)


def work():
    time.sleep(10)
    log("thread")


if __name__ == "__main__":
    BUFFER.append(None)
    is_main = threading.current_thread() is threading.main_thread()
    log([sys.argv[1], sys.modules[__name__].__name__, len(BUFFER), is_main])
    atexit.register(log, "atexit")
    threading.Thread(target=work).start()
