"""Runs one attempt, and prints what it would report to a keeper."""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable
from typing import Any

from .._attempt import Attempt
from .._checkpoint.writer import Writer
from .._executor import Executor


def show(kind: str, **fields: Any) -> None:
    if kind == "warning":  # Run.warn has printed it
        return
    shown = ("stage", "i", "n", "ms", "crc", "finite", "path", "class", "message")
    print(f"{kind}:", *(f"{name}={fields[name]}" for name in shown if name in fields), file=sys.stderr, flush=True)


def run_once(executor: Executor, order: dict[str, Any], send: Callable[..., None] = show) -> bool:
    attempt = Attempt(order, send, threading.Condition())
    return executor.execute(attempt, Writer(attempt))
