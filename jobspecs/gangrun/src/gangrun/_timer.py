"""Step times for straggler detection."""

from __future__ import annotations

import collections
import contextlib
import sys
import time
from collections.abc import Iterator
from typing import Any

MAX_PENDING_WAITS = 4096  # pairs of CUDA events that the GPU has not reached; further waits count as work


class StepTimer:
    """Measures how long a rank works on a step, without its waits for peers.

    With CUDA the host runs ahead, and it is the GPU that waits. Events on its stream time each wait, and are read only once the
    GPU has passed them, so nothing synchronizes. A wait that is still pending at the end of a step counts for a later one.
    """

    def __init__(self) -> None:
        self.pending: collections.deque[tuple[Any, Any, float]] = collections.deque()  # each wait's events, and its fraction
        self.in_wait = False
        self.began, self.waited = time.monotonic(), 0.0

    def restart(self) -> None:
        self.collect()
        self.began, self.waited = time.monotonic(), 0.0

    def worked(self) -> float:
        self.collect()
        return max(0.0, time.monotonic() - self.began - self.waited)

    def collect(self) -> None:
        while self.pending and self.pending[0][1].query():
            before, after, fraction = self.pending.popleft()
            self.waited += fraction * before.elapsed_time(after) / 1000

    @contextlib.contextmanager
    def waiting(self, fraction: float) -> Iterator[None]:
        torch: Any = sys.modules.get("torch")
        on_gpu = torch and torch.cuda.is_initialized()
        if self.in_wait or on_gpu and torch.cuda.is_current_stream_capturing():  # a CUDA graph's events cannot be timed
            yield
            return
        self.in_wait = True
        try:
            with self.on_stream(torch.cuda, fraction) if on_gpu else self.on_host(fraction):
                yield
        finally:
            self.in_wait = False

    @contextlib.contextmanager
    def on_host(self, fraction: float) -> Iterator[None]:
        began = time.monotonic()
        try:
            yield
        finally:
            self.waited += fraction * (time.monotonic() - began)

    @contextlib.contextmanager
    def on_stream(self, cuda: Any, fraction: float) -> Iterator[None]:
        stream = cuda.current_stream()
        before, after = cuda.Event(enable_timing=True), cuda.Event(enable_timing=True)
        before.record(stream)
        yield
        after.record(stream)
        self.collect()
        if len(self.pending) < MAX_PENDING_WAITS:
            self.pending.append((before, after, fraction))
