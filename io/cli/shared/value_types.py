"""The argparse types of options whose values may have a unit."""

import argparse
from collections.abc import Callable

from odradek.io.base.quantities import BadValue, setting_value, throttle_bytes, time_ms
from odradek.io.base.runtime import time
from odradek.io.cli.shared.terminal import pair


def argument_type[T](parse: Callable[[str], T]) -> Callable[[str], T]:
    """Make an argparse type that shows the message of a `BadValue`, which argparse would replace with its own."""

    def parse_argument(text: str) -> T:
        try:
            return parse(text)
        except BadValue as error:
            raise argparse.ArgumentTypeError(str(error)) from None

    return parse_argument


@argument_type
def setting_pair(text: str) -> tuple[str, str]:
    """Parse `KEY=VALUE` into the name of a setting, and its value as a broker expects it."""
    name, value = pair(text)
    return name, setting_value(name, value)


@argument_type
def point_in_time(text: str) -> int:
    """Parse a time into milliseconds since 1970. It may begin with @, as in a position."""
    return time_ms(text.removeprefix("@"), int(time() * 1000))


rate = argument_type(throttle_bytes)
"""The type of `--throttle`, in bytes per second."""
