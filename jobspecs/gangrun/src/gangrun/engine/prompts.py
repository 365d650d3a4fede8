"""Finds the prompts that an engine will cut. Engines neither refuse nor report them."""

import sys
from pathlib import Path
from typing import Any

_PROMPTS = ("prompt", "negative_prompt")
_TOKENIZER = "tokenizer/tokenizer.json"  # in a diffusers repository


class PromptLimit:
    def __init__(self, max_tokens: int | None, model: str) -> None:
        self._max_tokens = max_tokens or 0
        self._tokenizer = _read_tokenizer(Path(model, _TOKENIZER)) if max_tokens else None

    def notices(self, params: dict[str, Any]) -> list[str]:
        """Returns sentences for the client, which do not quote the prompts."""
        if self._tokenizer is None:
            return []
        limit = self._max_tokens - self._tokenizer.num_special_tokens_to_add(False)
        notices = []
        for name in _PROMPTS:
            words = str(params.get(name, "")).split()  # pipelines collapse whitespace too
            tokens = len(self._tokenizer.encode(" ".join(words), add_special_tokens=False).ids)
            if tokens > limit:
                what = name.replace("_", " ")
                notices.append(f"The model read only the first {limit} of the {what}'s {tokens} tokens.")
        return notices


def _read_tokenizer(path: Path) -> Any:
    """Returns None if it cannot. Videos are worth more than the notice."""
    import tokenizers

    try:
        tokenizer = tokenizers.Tokenizer.from_file(str(path))
    except Exception as e:  # it raises nothing more specific
        print(f"gangrun-engine: max_prompt_tokens has no effect: cannot read {path}: {e}", file=sys.stderr, flush=True)
        return None
    tokenizer.no_truncation()
    tokenizer.no_padding()
    return tokenizer
