"""Runs that have been submitted, and what can be done with them."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Generator, Iterable, Mapping
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any, NamedTuple

from . import _cli, _waiter
from ._errors import Error, RunFailed, Timeout
from ._options import Duration, StrPath, Value, duration, flags, joined, pairs, text

_FINAL_STATES = ("failed", "cancelled", "succeeded")


class LogLine(NamedTuple):
    """A line of a run's log. It prints as its text."""

    text: str
    kind: str
    """Either "stdout" or "stderr", or a notice from gangd, such as "failed"."""
    rank: int
    attempt: int
    time: datetime
    run_id: str
    partial: bool
    """No newline followed the text, for example because a long line was split at 8 KiB."""

    def __str__(self) -> str:
        return self.text


class Run:
    """A gang, or an array of gangs. Get one from gangd.run, gangd.get or gangd.list_runs.

    Its attributes show what was last fetched, and wait, cancel and refresh update them.
    """

    def __init__(self, status: Mapping[str, Any], address: str) -> None:
        self.id: str = status["id"]
        self.status = status
        """The API's JSON object for the gang."""
        self.elements = [Run(gang, address) for gang in _elements_of(status)]
        """The runs of an array, in the order of their indexes. It is empty for a single gang."""
        self._address = address

    def __repr__(self) -> str:
        details = [self.id, self.state]
        if self.elements:
            details.append(f"array of {len(self.elements)}")
        details += [f"{key}={value}" for key, value in self.labels.items()]
        reason = self.status.get("why" if self.done else "reason")
        if reason and self.state not in ("succeeded", reason):
            details.append(f"({reason})")
        return f"<Run {' '.join(details)}>"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Run) and self.id == other.id

    def __hash__(self) -> int:
        return hash(self.id)

    @property
    def state(self) -> str:
        """The state, such as "queued", "running", "succeeded", "failed" or "cancelled"."""
        if not self.elements:
            return str(self.status["state"])
        states = {element.state for element in self.elements}
        if states.difference(_FINAL_STATES, ("queued", "reserved")):
            return "running"
        return "queued" if states.difference(_FINAL_STATES) else min(states, key=_FINAL_STATES.index)

    @property
    def done(self) -> bool:
        """Whether the state is final."""
        return self.state in _FINAL_STATES

    @property
    def labels(self) -> dict[str, str]:
        """The labels with which it was submitted."""
        return dict(self._gangs()[0].status.get("labels", {}))

    @property
    def index(self) -> int | None:
        """The index of an array's element, or None."""
        return int(self.status["array"]["index"]) if "array" in self.status else None

    def refresh(self) -> Run:
        """Fetch the current status, and return this run."""
        status = json.loads(self._call("status", "-json"))
        for element, gang in zip(self.elements, _elements_of(status)):
            element._update(gang)
        self._update(status)
        return self

    def wait(self, timeout: float | timedelta | None = None, *, check: bool = True) -> Run:
        """Wait until the run has ended, and return it. See gangd.wait."""
        wait([self], timeout, check=check)
        return self

    def cancel(self) -> Run:
        """Cancel the run without waiting for its processes to exit, and return it. A run that has ended is unaffected."""
        try:
            self._call("cancel")
        except Error as error:
            if error.code != "already_ended":
                raise
        return self.refresh()

    def logs(
        self, *, follow: bool = True, rank: int | None = None, tail: int | None = None, attempt: int | None = None
    ) -> Generator[LogLine, None, None]:
        """Yield the lines of the log as they appear, until the run ends. With follow=False, stop at its current end."""
        options = flags({"f": follow, "rank": rank, "tail": tail, "attempt": attempt})
        with _cli.stream(self._address, ["logs", "-json", *options, self.id]) as output:
            for line in map(json.loads, output):
                if follow and line.get("unfinished"):  # it is repeated once it is complete
                    continue
                when = datetime.fromtimestamp(line["time_ms"] / 1000, timezone.utc)
                run_id = line.get("gang", self.id)
                partial = "partial" in line or "unfinished" in line
                yield LogLine(line["text"], line["kind"], line["rank"], line["attempt"], when, run_id, partial)

    def read(self, path: StrPath, *, partial: bool = False) -> str:
        """Return one file of the output as UTF-8 text. See read_bytes."""
        return self.read_bytes(path, partial=partial).decode()

    def read_bytes(self, path: StrPath, *, partial: bool = False) -> bytes:
        """Wait for the run, and return one file of the directory that download would write, without the other files.

        With partial=True, the run may have failed or been cancelled, and the file may be cut short.
        """
        self.wait(check=not partial)
        return _cli.call(self._address, ["cat", f"-partial={partial}", self.id, "./" + text(path)])

    def download(self, path: StrPath, *, partial: bool = False) -> Path:
        """Wait for the run, and download its output and final checkpoint to a directory, as "gangd run -o" does.

        With partial=True, the run may have failed or been cancelled, and its files may be cut short.
        """
        self.wait(check=not partial)
        if self.state != "succeeded":
            return self._download("-partial", path)
        target = Path(path).expanduser()
        self._call("wait", f"-o={target}")
        return target

    def download_checkpoint(self, path: StrPath) -> Path:
        """Download the newest checkpoint to a directory. The run may still be active."""
        return self._download("-checkpoint", path)

    def download_project(self, path: StrPath) -> Path:
        """Download the code with which the run was submitted to a directory."""
        return self._download("-project", path)

    def _download(self, option: str, path: StrPath) -> Path:
        target = Path(path).expanduser()
        _cli.call(self._address, ["download", option, self.id, str(target.absolute())])
        return target

    def _call(self, *arguments: str) -> bytes:
        return _cli.call(self._address, [*arguments, self.id])

    def _gangs(self) -> list[Run]:
        return self.elements or [self]

    def _update(self, status: Mapping[str, Any]) -> None:
        """Replace the status. A slow response in another thread must not undo a final state."""
        if not self.done or status["state"] in _FINAL_STATES:
            self.status = status

    def _failure(self) -> RunFailed:
        """Return the exception for a single gang that has not succeeded."""
        if "attempts" not in self.status:  # lists omit them
            self.refresh()
        attempts = self.status.get("attempts", [])
        last = attempts[-1] if attempts and self.state == "failed" else {}
        last_line = self._last_error_line() if last.get("failure") else None
        message = f"{self.id} {self.state}"
        for detail in (self.status.get("why"), last_line):
            if detail and detail not in message:
                message += ": " + detail
        error = RunFailed(message, last.get("failure", self.state))
        error.run = self
        error.exit_code = last.get("exit_code")
        error.last_line = last_line
        return error

    def _last_error_line(self) -> str | None:
        try:
            traceback = json.loads(self._call("logs", "-failure", "-json"))["traceback"] or []
        except Error:  # the logs record no failed rank, or have expired
            return None
        return next((line for line in reversed(traceback) if line.strip()), None)


def _elements_of(status: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the status of each element of an array. The API lists their labels only once, for the array."""
    return [{"labels": status.get("labels", {}), **gang} for gang in status.get("gangs", ())]


def wait(runs: Iterable[Run], timeout: float | timedelta | None = None, *, check: bool = True) -> list[Run]:
    """Wait until all runs have ended, and return them in the same order. Neither Ctrl-C nor a timeout cancels a run.

    Raises:
        RunFailed: A run has not succeeded, and check is true. The exception describes the first such run.
        Timeout: The timeout, in seconds, has passed.
    """
    runs = list(runs)
    gangs = [gang for run in runs for gang in run._gangs()]
    seconds = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
    started = time.monotonic()
    for address in {gang._address for gang in gangs if not gang.done}:
        active = [gang for gang in gangs if gang._address == address and not gang.done]
        remaining = None if seconds is None else seconds - (time.monotonic() - started)
        ended = _waiter.wait_for(address, (gang.id for gang in active), remaining)
        for gang in active:
            gang._update(ended.get(gang.id, gang.status))
    for gang in gangs:
        if not gang.done:  # the waiter may not have reached it yet
            with contextlib.suppress(Error):
                gang.refresh()
        if not gang.done:
            raise Timeout(f"{gang.id} has not ended after {seconds:g} seconds; nothing was cancelled", "timeout")
    for gang in gangs:
        if check and gang.state != "succeeded":
            raise gang._failure()
    return runs


def get(id_or_name: str, *, address: str | None = None) -> Run:
    """Return the run with an ID, or your newest run with a name. It raises NotFound if there is none."""
    address = _cli.resolve_address(address)
    return Run(json.loads(_cli.call(address, ["status", "-json", "--", id_or_name])), address)


def list_runs(
    *,
    name: str | None = None,
    labels: Mapping[str, Value] | None = None,
    state: str | Iterable[str] | None = None,
    since: datetime | Duration | None = None,
    tenant: str | None = None,
    mine: bool = True,
    limit: int | None = None,
    address: str | None = None,
) -> list[Run]:
    """Return the runs that match all filters, the newest first. An array is listed as its elements.

    Args:
        state: States, or "pending", "active" or "finished".
        since: The earliest time of submission, or the greatest age.
        mine: False also lists the runs of other users.
        limit: The most runs to return, up to 10,000. By default, all are returned.
    """
    options = {
        "name": name,
        "label": pairs(labels),
        "state": joined(state),
        "since": since.astimezone().isoformat() if isinstance(since, datetime) else duration(since),
        "tenant": tenant,
        "mine": mine,
        "limit": limit,
        "all": limit is None,
    }
    address = _cli.resolve_address(address)
    listing = json.loads(_cli.call(address, ["status", "-json", "-sort=newest", *flags(options)]))
    return [Run(gang, address) for gang in listing["gangs"] or ()]
