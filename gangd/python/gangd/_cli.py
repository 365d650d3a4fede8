"""Starts the gangd command, and turns its errors into exceptions."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO, cast

from ._errors import Error, from_report


def executable() -> str:
    """Return the binary that was installed with this package or, without one, the name to look up in PATH."""
    site = Path(__file__).parent.parent
    candidates = [site / "bin" / "gangd"]  # pip install --target
    if site.name in ("site-packages", "dist-packages"):
        candidates.append(site.parent.parent.parent / "bin" / "gangd")  # the package is in PREFIX/lib/pythonX.Y
    return next((str(path) for path in candidates if path.is_file()), "gangd")


def resolve_address(address: str | None) -> str:
    """Return the address that a new Run remembers, so that a later change of GANGD_ADDR does not affect it."""
    return address or os.environ.get("GANGD_ADDR", "")


def show(line: str) -> None:
    """Write a line from gangd to sys.stderr, which a notebook displays. A closed stream must not stop the command."""
    with contextlib.suppress(OSError, ValueError):
        print(line, end="", file=sys.stderr, flush=True)


class Process:
    """A running gangd command. Its warnings and progress are shown as they appear."""

    def __init__(self, address: str, arguments: Sequence[str], variables: Mapping[str, str], *, shared: bool = False) -> None:
        """Start the command. A shared process has a standard input, and does not get the terminal's Ctrl-C."""
        try:
            self._process = subprocess.Popen(
                [executable(), *arguments],
                env={**os.environ, **variables, "GANGD_ADDR": address, "GANGD_ERROR_FORMAT": "json"},
                stdin=subprocess.PIPE if shared else subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                start_new_session=shared,
            )
        except OSError as error:
            raise Error(f"cannot start the gangd command: {error}") from error
        self.stdin = cast(IO[bytes], self._process.stdin)
        self.stdout = cast(IO[bytes], self._process.stdout)
        self._reports: list[dict[str, str]] = []
        self._relay = threading.Thread(target=self._relay_stderr, daemon=True)
        self._relay.start()

    def _relay_stderr(self) -> None:
        with cast(IO[bytes], self._process.stderr) as lines:
            for line in lines:
                try:
                    self._reports.append(json.loads(line)["error"])
                except (ValueError, LookupError, TypeError):
                    show(line.decode(errors="replace"))

    def finish(self) -> Error | None:
        """Wait for the command to exit, and return its error, if it has failed."""
        exit_code = self._process.wait()
        self._relay.join()
        if exit_code == 0:
            return None
        if not self._reports:
            return Error(f"the gangd command exited with {exit_code}")
        return from_report({**self._reports[0], "message": "\n".join(report["message"] for report in self._reports)})

    def stop(self) -> None:
        """End the command, if it is still running. It may clean up first, unless the user presses Ctrl-C again."""
        try:
            self._process.terminate()
            self._process.wait()
        finally:
            self._process.kill()


@contextlib.contextmanager
def stream(address: str, arguments: Sequence[str], variables: Mapping[str, str] | None = None) -> Iterator[IO[bytes]]:
    """Run a command, and yield its standard output. The command is stopped if the block raises an exception."""
    process = Process(address, arguments, variables or {})
    try:
        yield process.stdout
        error = process.finish()
    finally:
        process.stdout.close()
        process.stop()
    if error:
        raise error


def call(address: str, arguments: Sequence[str], variables: Mapping[str, str] | None = None) -> bytes:
    """Run a command, and return its standard output."""
    with stream(address, arguments, variables) as output:
        return output.read()
