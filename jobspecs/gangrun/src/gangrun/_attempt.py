"""One attempt of a gang on this rank: its identity, its messages and its cancellation."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable
from typing import Any

from ._errors import Cancelled, error_fields


class Attempt:
    """Shared by the main thread, the thread that receives orders, and the checkpoint writer.

    `changed` is the process's only lock, because a failed send cancels the attempt, whichever thread sends.
    """

    def __init__(self, order: dict[str, Any], send: Callable[..., None], changed: threading.Condition) -> None:
        self.order, self._send, self.changed = order, send, changed
        self.gang: str = order["gang"]
        self.number: int = order["attempt"]
        self.rank: int = order["rank"]
        self.world: int = order["world"]
        self.params: dict[str, Any] = order.get("params") or {}
        self.env: dict[str, str] = order.get("env") or {}
        self.output_dir: str = order["output_dir"]
        self.model = self.resume_shards = ""  # the program's, which are known once the attempt starts
        self.has_skipped_steps = False  # of a pipeline, in order to resume
        self.cancelled = self.ended = False
        self.retire_reason: str | None = None  # why the program wants the lane closed
        self.cleanup = contextlib.ExitStack()  # closed when render has returned

    def send(self, kind: str, **fields: Any) -> None:
        self._send(kind, gang=self.gang, attempt=self.number, **fields)

    def cancel(self) -> None:
        with self.changed:
            self.cancelled = True
            self.changed.notify_all()

    def check_cancelled(self) -> None:
        if self.cancelled:
            raise Cancelled

    def end(self, kind: str, fields: dict[str, Any], retire: bool = False) -> bool:
        """Sends the last message, which a cancellation overrides. Returns whether the attempt succeeded."""
        with self.changed:
            if self.cancelled:
                kind, fields = "error", cancellation()
            self.ended = True
            self.send(kind, **fields, **({"retire": True} if retire else {}))
        return kind == "result"

    def refuse(self, kind: str, why: str) -> None:
        """Ends an attempt that has not started, so that gangd runs it elsewhere."""
        self.end("error", error_fields(kind, why, retryable=True))


def cancellation() -> dict[str, Any]:
    return error_fields("cancelled", "cancelled by the keeper")
