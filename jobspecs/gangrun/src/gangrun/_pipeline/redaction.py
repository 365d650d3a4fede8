"""Keeps prompts out of diffusers' log messages and errors, because a node's logs outlive a deleted video."""

from __future__ import annotations

import logging
import re
from typing import Any

REDACTED = "[redacted]"
# The only message of diffusers' pipelines that quotes a prompt. It ends with the words that were dropped.
TRUNCATION_WARNING = re.compile(r"The following part of your input was truncated[^:]*:")


def redact_log(pipe: Any) -> None:
    """Filters the loggers of the pipeline and its base classes from now on. Each is named after its module."""
    for kind in type(pipe).__mro__:
        logging.getLogger(kind.__module__).addFilter(_redact_record)  # a logger keeps each filter only once


def _redact_record(record: logging.LogRecord) -> bool:
    warning = TRUNCATION_WARNING.match(str(record.msg))
    if warning:
        record.msg = f"{warning[0]} {REDACTED}"
        record.args = ()
    return True


def redact_error(error: ValueError, arguments: dict[str, Any]) -> None:
    """Removes the prompts among a call's arguments from the message of an error, with which a pipeline refuses them."""
    quotations = {form for prompt in _prompts(arguments) for form in (prompt, repr(prompt)[1:-1])}
    if not quotations:
        return
    longest_first = sorted(quotations, key=len, reverse=True)  # one prompt may begin with another
    pattern = re.compile(rf"(?<!\w)(?:{'|'.join(map(re.escape, longest_first))})(?!\w)")
    error.args = tuple(pattern.sub(REDACTED, part) if isinstance(part, str) else part for part in error.args)


def _prompts(arguments: dict[str, Any]) -> list[str]:
    batches = [value if isinstance(value, list) else [value] for name, value in arguments.items() if "prompt" in name]
    return [prompt for batch in batches for prompt in batch if isinstance(prompt, str) and prompt.strip()]
