"""This script calls the `module:function` in its argument, so that such a service can be a traced process.

It imports nothing of Odradek, because each life would pay for that. As in a function that is not traced, SIGTERM
cancels a coroutine and raises `SystemExit` in other code, unless the service has installed a handler of its own.
"""

import asyncio
import inspect
import os
import pkgutil
import signal
import sys
from collections.abc import Awaitable
from contextlib import suppress


def _exit(number: int, frame: object) -> None:
    sys.exit()


async def _until_terminated(work: Awaitable[object]) -> None:
    task = asyncio.ensure_future(work)
    if signal.getsignal(signal.SIGTERM) is _exit:
        loop = asyncio.get_running_loop()
        signal.signal(signal.SIGTERM, lambda *_: loop.call_soon_threadsafe(task.cancel))
    with suppress(asyncio.CancelledError):
        await task


if __name__ == "__main__":
    sys.path.append(os.getcwd())
    signal.signal(signal.SIGTERM, _exit)
    if inspect.isawaitable(result := pkgutil.resolve_name(sys.argv.pop())()):
        asyncio.run(_until_terminated(result))
