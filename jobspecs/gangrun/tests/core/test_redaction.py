"""A custom runner's pipeline does not put prompts into the log."""

import logging
from typing import Any

import pytest

import gangrun

from ..direct import execute
from .fake_pipeline import Generator, Pipeline

TRUNCATED = "The following part of your input was truncated because `max_sequence_length` is set to  128 tokens:"


class ReadingPipeline(Pipeline):
    """Quotes prompts in the ways that diffusers' pipelines do."""

    def __call__(self, prompt: str, negative_prompt: list[str] | None = None, **arguments: Any) -> Any:
        if negative_prompt:
            raise ValueError(f"`negative_prompt`: {negative_prompt} has batch size 2, but `prompt`: {prompt} has batch size 1")
        logger = logging.getLogger(__name__)
        logger.warning(f"{TRUNCATED} {[prompt]}")
        logger.warning("rounding %d frames: use 4n+1", 6)
        return super().__call__(**arguments)


class CustomPipeline(ReadingPipeline):
    __module__ = "custom"


@pytest.mark.parametrize("through_call", [False, True])
def test_dropped_words_are_not_logged(caplog: pytest.LogCaptureFixture, through_call: bool) -> None:
    def render(_: object, run: gangrun.Run) -> None:
        pipe = CustomPipeline()
        if through_call:
            run.call(pipe, Generator(), prompt="then: a zebra")
        else:
            pipe(prompt="then: a zebra", **run.diffusers(pipe, Generator()))

    logging.getLogger(__name__).filters.clear()
    assert execute(render).sent("result")
    assert caplog.messages == [f"{TRUNCATED} [redacted]", "rounding 6 frames: use 4n+1"]


def test_errors_do_not_quote_prompts(capsys: pytest.CaptureFixture[str]) -> None:
    def render(_: object, run: gangrun.Run) -> None:
        run.call(ReadingPipeline(), **prompts)

    prompts = {"prompt": "a", "negative_prompt": ["a zebra\nat night", "(zebra)"]}
    error = execute(render).sent("error")[0]
    want = "`negative_prompt`: ['[redacted]', '[redacted]'] has batch size 2, but `prompt`: [redacted] has batch size 1"
    assert error["message"] == f"ValueError: {want}"
    log = capsys.readouterr().err
    assert want in log
    assert "zebra" not in log
