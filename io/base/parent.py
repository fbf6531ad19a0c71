"""This module ends a process together with its parent. It polls the parent's id, which changes when the parent ends."""

import os
import signal
import threading
import time

LOOK_S = 0.2


def end_with_parent() -> None:
    """Send SIGTERM to this process, once, when its present parent has ended."""
    parent = os.getppid()

    def watch() -> None:
        while os.getppid() == parent:
            time.sleep(LOOK_S)
        os.kill(os.getpid(), signal.SIGTERM)

    threading.Thread(target=watch, name="parent", daemon=True).start()
