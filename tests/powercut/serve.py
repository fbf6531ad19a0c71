"""This program mounts a Volume in a process of its own, and is controlled by lines on stdin.

    python serve.py DIRECTORY        "ready" once mounted; exit code 1 and the reason if it cannot mount

    new SEED        another, empty volume         power MOOD        a power cut, and the volume mounted again
    room BYTES      so much can still be written

Invariant: when stdin ends, however its other end died, nothing stays mounted and the directory is gone.
"""

import os
import select
import sys

from kernel import Answers, mount, unmount
from volume import Volume


def main() -> int:
    where = sys.argv[1]
    volume = Volume(0)
    try:
        answers = Answers(mount(where), volume)
    except OSError as why:
        os.rmdir(where)
        print(f"{why.filename}: {why.strerror}" if why.filename else why.strerror, flush=True)
        return 1
    try:
        print("ready", flush=True)
        while True:
            told, _, _ = select.select([0, answers.fd], [], [])
            if answers.fd in told:
                answers.one()
                continue
            word, _, value = os.read(0, 64).decode().partition(" ")
            if not word:
                return 0
            if word == "room":
                volume.room = int(value)
            else:
                gone(answers, where)
                if word == "new":
                    volume = Volume(int(value))
                else:
                    volume.power(int(value))
                answers = Answers(mount(where), volume)
            print("ready", flush=True)
    finally:
        gone(answers, where)
        os.rmdir(where)


def gone(answers: Answers, where: str) -> None:
    """Unmount; after its descriptor is closed, calls on files that are still open fail."""
    unmount(where)
    os.close(answers.fd)


if __name__ == "__main__":
    sys.exit(main())
