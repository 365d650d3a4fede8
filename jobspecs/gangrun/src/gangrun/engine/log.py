"""Decides which of an engine's output reaches a gang's log.

Engines print prompts, and may do so after their video has ended. Only output from before the second video is certain to hold
nothing of another tenant.
"""

import contextlib
import itertools
import json
import os
import re
import sys
import threading
from collections.abc import Iterable

_TAIL_BYTES = 32 << 10
_LINE_BYTES = 500
_QUOTE_LENGTH = 12
# The access log of the adapter's polls would bury everything else. uvicorn may color it.
_POLL = re.compile(rb'(?m)^.*127\.0\.0\.1.{0,60}GET /\S* HTTP/1\.1\S* (\x1b\[\d+m)?(200|503) .*\n')


class EngineLog:
    """Relays the output of startup, holds back that of the first video in case it fails, and discards the rest."""

    def __init__(self, relay_all: bool) -> None:
        self._relay_all = relay_all
        self._videos = 0
        self._tail = b""
        self._startup_tail = b""
        self._source, sink = os.pipe()
        self.sink = open(sink, "wb")
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def begin_video(self) -> None:
        self._videos += 1

    @property
    def last_startup_line(self) -> str:
        return self._startup_tail.decode(errors="replace").strip().rpartition("\n")[2]

    def close(self) -> None:
        """Reads the last output of an engine that has been killed."""
        self.sink.close()
        self._reader.join(timeout=5)

    def print_failure(self, private: Iterable[str]) -> None:
        self.close()
        if self._videos == 1:
            print(redact(self._tail.decode(errors="replace"), private), file=sys.stderr)
        elif not self._relay_all:
            print("gangrun-engine: the engine's output is hidden, because it served other gangs (log_requests)", file=sys.stderr)

    def _read(self) -> None:
        while data := os.read(self._source, 1 << 16):
            data = _POLL.sub(b"", data)
            if self._videos == 0:
                self._startup_tail = (self._startup_tail + data)[-_LINE_BYTES:]
            if self._relay_all or self._videos == 0:
                with contextlib.suppress(OSError):  # a full pipe would block the engine
                    while data:
                        data = data[os.write(2, data):]
            else:
                self._tail = (self._tail + data)[-_TAIL_BYTES:] if self._videos == 1 else b""


def redact(text: str, private: Iterable[str]) -> str:
    """Removes quotations of the private texts, including truncated and escaped ones."""
    forms = {form for value in private for form in (value, repr(value)[1:-1], json.dumps(value)[1:-1]) if form.strip()}
    pieces = {form[i:i + _QUOTE_LENGTH] for form in forms for i in range(len(form) - _QUOTE_LENGTH + 1)}
    spans = [(i, i + _QUOTE_LENGTH) for i in range(len(text)) if text[i:i + _QUOTE_LENGTH] in pieces]
    for form in forms:
        if len(form) < _QUOTE_LENGTH:
            spans += [match.span() for match in re.finditer(rf"(?<!\w){re.escape(form)}(?!\w)", text)]
    hidden = {i for span in spans for i in range(*span)}
    runs = itertools.groupby(range(len(text)), hidden.__contains__)
    return "".join("[redacted]" if is_hidden else "".join(text[i] for i in run) for is_hidden, run in runs)
