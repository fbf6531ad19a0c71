"""The conditions of a run: machine and software."""

import os
import platform
import subprocess
import sys
from importlib.metadata import PackageNotFoundError, version

import confluent_kafka

from odradek.core.records.fields import COMPILED
from odradek.io.broker.compiled import chosen_build


def platform_lines() -> list[str]:
    packages = ", ".join(f"{name} {installed(name)}" for name in ("odradek", "trio", "crc32c", "confluent-kafka"))
    load = os.getloadavg()[0]
    return [
        f"machine: {os.cpu_count()} cores, {processor()}, Linux {platform.release()}, load {load:.2f} now",
        f"interpreter: CPython {platform.python_version()}, {os.path.realpath(sys.executable)}",
        f"software: {packages}, librdkafka {confluent_kafka.libversion()[0]}",
        f"compiled: record kernel {COMPILED}, request path {chosen_build() is not None}",
    ]


def installed(name: str) -> str:
    try:
        return version(name)
    except PackageNotFoundError:
        return "not installed"


def processor() -> str:
    with open("/proc/cpuinfo", encoding="utf-8") as info:
        return next((line.split(":", 1)[1].strip() for line in info if line.startswith("model name")), "unknown")


def file_system(directory: str) -> str:
    shown = subprocess.run(["df", "--output=fstype", directory], capture_output=True, text=True, check=True)
    return shown.stdout.split()[-1]
