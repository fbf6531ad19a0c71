"""This module says how many clients were seen to be served, and how many were excused, in one run or in a fleet."""

from collections.abc import Mapping

from odradek.sim.checkers import innocent_delays
from odradek.sim.workloads import client_service


def service_lines(tallies: Mapping[str, int]) -> list[str]:
    """Return a line on the plan's clients while one machine was broken, and one on the innocent clients. A line is left
    out if the runs had no such clients."""
    lines = []
    served = tallies.get(client_service.SERVED, 0)
    others = [
        f"{count:,} {name.removeprefix(client_service.COUNTER)}"
        for name, count in sorted(tallies.items())
        if name.startswith((client_service.EXCUSED, client_service.NOT_JUDGED))
    ]
    if served or others:
        lines.append(f"while one machine was broken: {', '.join([f'{served:,} served', *(others or ['0 excused'])])}")
    in_time = tallies.get(innocent_delays.IN_TIME, 0)
    excused = tallies.get(innocent_delays.EXCUSED, 0)
    if in_time or excused:
        fetches = tallies.get(innocent_delays.RESPONDED, 0)
        lines.append(f"innocent: {in_time:,} operations and {fetches:,} fetches judged, {excused:,} operations excused")
    return lines
