"""The library's limits, which environment variables override."""

from __future__ import annotations

import os

DEFAULTS = {
    "GANGRUN_COMPARE_OBJECTS": 100_000,  # a cancel waits for the comparison of the models
    "GANGRUN_MAX_HISTORY_MIB": 4096,  # the final states of all completed loops
    "GANGRUN_MAX_CACHE_MIB": 16384,  # the step caches of a lane's ranks, which all copy theirs to host RAM at once
}
MIB = 1 << 20


def limit(setting: str) -> int:
    value = os.environ.get(setting, "").strip() or str(DEFAULTS[setting])
    if not value.isdecimal():
        raise ValueError(f"{setting} must be a non-negative integer, not {value!r}")
    return int(value)
