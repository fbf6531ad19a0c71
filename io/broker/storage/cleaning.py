"""This module performs the `Clean` effect (log compaction) in a worker process, which exists only while there is work.

Invariant: the hub never waits for the worker.  Each job has one completion, and after it nothing writes for that job.
"""

import contextlib
import os
import pickle
import subprocess
from collections import deque
from collections.abc import Callable
from queue import Empty, SimpleQueue
from threading import Lock, Thread

from odradek.core.effects import Clean
from odradek.core.events import Done, Event, Failed
from odradek.io.base.launcher import launch
from odradek.io.base.processes import processes
from odradek.io.base.program import module_command
from odradek.io.broker.storage.files import temporary

WORKER = module_command("odradek.io.broker.storage.cleaning_worker")

LINGER_S = 2.0
"""How long an idle worker process waits for another job before it exits, so that one process can serve a series of
small logs."""

CLOSE_S = 5.0


def unfinished(revision: int) -> str:
    """Return the name of the temporary file that a compaction job writes in the root of the data directory. The node
    removes such files when it starts."""
    return temporary(f"cleaning-{revision}")


class Cleaning:
    """This class sends log compaction jobs to a worker process, from a thread of its own. When a job has ended, the
    thread adds the result to the queue `events`, and calls `wake` to wake the broker's event loop."""

    def __init__(self, root: str, wake: Callable[[], None]) -> None:
        self.events: deque[Event] = deque()
        self.process: subprocess.Popen[bytes] | None = None
        self._root = os.path.abspath(root)
        self._wake = wake
        self._jobs: SimpleQueue[Clean | None] = SimpleQueue()
        self._lock = Lock()
        self._stopped = False
        self._thread = Thread(target=self._serve, name="cleaning", daemon=True)
        self._thread.start()

    def begin(self, effect: Clean) -> None:
        self._stopped = False
        self._jobs.put(effect)

    def stop(self) -> None:
        """Abort the running compaction job by killing the worker process."""
        with self._lock:
            self._stopped = True
            if self.process is not None:
                processes.kill(self.process)

    def close(self) -> None:
        """Stop the worker process and its thread. The callback `wake` is not called after this."""
        with self._lock:
            self._wake = lambda: None
        self.stop()
        self._jobs.put(None)
        self._thread.join(CLOSE_S)

    def _serve(self) -> None:
        while True:
            try:
                effect = self._jobs.get(timeout=None if self.process is None else LINGER_S)
            except Empty:
                self._end_worker()
                continue
            if effect is None:
                self._end_worker()
                return
            self.events.append(self._perform(effect))
            with self._lock:
                self._wake()

    def _perform(self, effect: Clean) -> Event:
        try:
            result = self._run_job(effect)
        except EOFError, BrokenPipeError, pickle.UnpicklingError:
            result = f"the worker ended with status {self._end_worker()}"
        except OSError as error:
            result = f"the worker cannot be started: {error.strerror}"
        if not isinstance(result, str):
            return Done(effect.then, result)
        self._end_worker()
        with contextlib.suppress(OSError):
            os.unlink(os.path.join(self._root, unfinished(effect.job.revision)))
        return Failed(effect.then, result)

    def _run_job(self, effect: Clean) -> object:
        """Send the job to the worker, which is started if necessary. Returns the result, or the reason for a failure as
        text."""
        process = self.process
        if process is None or process.poll() is not None:
            self._end_worker()
            process = launch((*WORKER, self._root), stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        with self._lock:
            self.process = process
            if self._stopped:
                return "stopped"
        assert process.stdin is not None
        assert process.stdout is not None
        pickle.dump(effect.job, process.stdin)
        process.stdin.flush()
        return pickle.load(process.stdout)

    def _end_worker(self) -> int | None:
        with self._lock:
            process, self.process = self.process, None
        if process is None:
            return None
        processes.kill(process)
        with contextlib.suppress(OSError), process:
            process.wait()
        return process.returncode
