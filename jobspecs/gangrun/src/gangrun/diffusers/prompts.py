"""Finds out how much of its prompts a pipeline has read, by observing its tokenizer."""

import copy
from typing import Any, NamedTuple

from diffusers import DiffusionPipeline

PROMPTS = ("prompt", "negative_prompt")  # in the order in which pipelines encode them


class Reading(NamedTuple):
    """A text that the pipeline tokenized for its text encoder."""

    text: str  # the prompt after the pipeline has cleaned it, or put it into a template
    limit: int  # in tokens, including the template's and special tokens


class TokenCount(NamedTuple):
    """The tokens of a prompt, without the template's and special tokens."""

    used: int
    total: int


class PromptObserver:
    """Records what the pipeline's main tokenizer is given. The pipeline must be the run's own copy.

    A second tokenizer belongs to CLIP, which adds a summary of the first 77 tokens to what the main encoder has read.
    """

    def __init__(self, pipe: DiffusionPipeline) -> None:
        self._readings: list[Reading] = []
        loaded = getattr(pipe, "tokenizer", None)
        self._tokenizer: Any = getattr(loaded, "tokenizer", loaded)  # a multimodal processor contains one
        if loaded is not None:
            vars(pipe)["tokenizer"] = self._observed(loaded)

    def _observed(self, loaded: Any) -> Any:
        """Returns a copy of the tokenizer. The records are not among its attributes, which checkpoints would have to save."""
        def call(tokenizer: Any, *args: Any, **options: Any) -> Any:
            self._record(args[0] if args else options.get("text"), options)
            return type(loaded).__call__(tokenizer, *args, **options)

        observed = copy.copy(loaded)
        observed.__class__ = type(type(loaded).__name__, (type(loaded),), {"__call__": call})
        return observed

    def _record(self, batch: Any, options: dict[str, Any]) -> None:
        if not options.get("truncation"):  # the pipeline only measures the text
            return
        limit = options.get("max_length") or self._tokenizer.model_max_length
        texts = batch if isinstance(batch, list) else [batch]
        self._readings.extend(Reading(text, limit) for text in texts if isinstance(text, str))

    def begin_call(self) -> None:
        """Forgets the previous stage, which read the same prompts."""
        self._readings.clear()

    @property
    def prompts_read(self) -> tuple[str, ...]:
        """The names of the prompts that the last call encoded. It is empty if the pipeline has no tokenizer to observe."""
        return PROMPTS[:len(self._readings)]

    def count_tokens(self, name: str, prompt: str) -> TokenCount:
        """name is one of prompts_read, and prompt is its value."""
        text, limit = self._readings[PROMPTS.index(name)]
        # A template consists of a long instruction and a few closing tokens, so the prompt is the last match.
        instruction, found, _ = text.rpartition(prompt)
        total = len(self._tokens(found or text))
        room = limit - len(self._tokens(instruction)) - self._tokenizer.num_special_tokens_to_add()
        return TokenCount(used=max(0, min(room, total)), total=total)

    def known_fraction(self, prompt: str) -> float:
        """Returns how much of a prompt the vocabulary can express, from 0 to 1. T5's has no Chinese, for example."""
        known = self._tokenizer.decode(self._tokens(prompt), skip_special_tokens=True)
        characters = _count_characters(prompt)
        return min(1, _count_characters(known) / characters) if characters else 1

    def _tokens(self, text: str) -> list[int]:
        return list(self._tokenizer(text, add_special_tokens=False, verbose=False)["input_ids"])


def _count_characters(text: str) -> int:
    return sum(not character.isspace() for character in text)
