"""The package's exceptions."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._runs import Run


class Error(Exception):
    """An error with one of gangd's codes. Codes are stable across releases, and messages are not."""

    def __init__(self, message: str, code: str = "other") -> None:
        super().__init__(message)
        self.code = code


class UsageError(Error, ValueError):
    """An argument is invalid."""


class Refused(Error):
    """gangd has refused a submission, and queued nothing."""

    refusal: str | None = None
    """The reason, such as "unschedulable" or "over_quota", if the scheduler or the operator's policy refused it."""


class NotFound(Error, LookupError):
    """There is no such run, or no such file in its output."""


class Unreachable(Error, ConnectionError):
    """No agent has answered. Runs continue meanwhile."""


class Timeout(Error, TimeoutError):
    """A wait has reached its timeout. The runs continue."""


class RunFailed(Error):
    """A run has failed or was cancelled. The code is its failure code or, if it has none, its state."""

    run: Run
    exit_code: int | None = None
    """The program's exit code, or 128 plus the number of the signal that killed it."""
    last_line: str | None = None
    """The last line of the program's traceback or standard error."""


_TYPES = {
    "invalid_parameter": UsageError,
    "not_found": NotFound,
    "no_artifact": NotFound,
    "unreachable": Unreachable,
}


def from_report(report: Mapping[str, str]) -> Error:
    """Return the exception for an error that the CLI has printed as JSON."""
    code = report["code"]
    if code == "refused":
        error = Refused(report["message"], code)
        error.refusal = report.get("refusal")
        return error
    return _TYPES.get(code, Error)(report["message"], code)
