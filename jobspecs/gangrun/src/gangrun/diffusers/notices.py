"""Tells the client which parts of its request had no effect.

Customers see the messages as written, so each is a full sentence, and none quotes a prompt.
"""

from collections.abc import Iterator
from typing import Any

from diffusers import DiffusionPipeline

import gangrun
from gangrun.diffusers.params import OWN, has_text
from gangrun.diffusers.pipelines import arguments_of, transformers_of
from gangrun.diffusers.prompts import PromptObserver

MIN_KNOWN_FRACTION = 0.5  # of a prompt; an emoji or a bracket that the vocabulary lacks is not worth a notice
DEPENDS_ON = {"lora_scale": "lora", "refine_steps": "two_stage", "refine_strength": "two_stage"}
# HunyuanVideo's pipelines have these arguments, but give the first prompts to both encoders.
UNUSED_BY_HUNYUAN = ("prompt_2", "negative_prompt_2")


def send_notices(run: gangrun.Run, pipe: DiffusionPipeline, params: dict[str, Any], prompts: PromptObserver) -> None:
    """Call it after the pipeline. A resumed run encodes the prompts again, and so sends the same notices."""
    for message in _truncated_prompts(params, prompts):
        run.warn("prompt_truncated", message)
    ignored = (
        *_unreadable_prompts(params, prompts),
        *_ignored_without_guidance(pipe, params, prompts),
        *_ignored_by_model(pipe, params),
        *_ignored_own_params(params),
    )
    for message in ignored:
        run.warn("input_ignored", message)


def _given_and_read(params: dict[str, Any], prompts: PromptObserver) -> list[str]:
    return [name for name in prompts.prompts_read if has_text(params, name)]


def _in_words(name: str) -> str:
    return name.replace("_", " ")


def _truncated_prompts(params: dict[str, Any], prompts: PromptObserver) -> Iterator[str]:
    for name in _given_and_read(params, prompts):
        used, total = prompts.count_tokens(name, params[name])
        if used < total:
            yield f"The model read only the first {used} of the {_in_words(name)}'s {total} tokens."


def _unreadable_prompts(params: dict[str, Any], prompts: PromptObserver) -> Iterator[str]:
    for name in _given_and_read(params, prompts):
        if prompts.known_fraction(params[name]) < MIN_KNOWN_FRACTION:
            yield f"The {_in_words(name)} consists mostly of characters that the model cannot read."


def _ignored_without_guidance(pipe: DiffusionPipeline, params: dict[str, Any], prompts: PromptObserver) -> Iterator[str]:
    """A pipeline encodes a negative prompt, if only an empty one, exactly when it uses classifier-free guidance."""
    if prompts.prompts_read != ("prompt",):
        return
    scale = "true_cfg_scale" if "true_cfg_scale" in arguments_of(type(pipe)) else "guidance_scale"
    if has_text(params, "negative_prompt"):
        yield f"The negative prompt has no effect when {scale} is 1 or less."
    if params.get("guidance_scale_2", 1) > 1:
        yield f"The input guidance_scale_2 has no effect when {scale} is 1 or less."
    if 0 < params.get(scale, 1) < 1:  # 0 and 1 are the usual ways to turn guidance off
        yield f"The input {scale} has no effect below 1, so the video is the same as with 1."


def _ignored_by_model(pipe: DiffusionPipeline, params: dict[str, Any]) -> Iterator[str]:
    arguments = arguments_of(type(pipe))
    unused: list[str] = []
    if type(pipe).__name__.startswith("Hunyuan"):
        unused += UNUSED_BY_HUNYUAN
    # Beside true_cfg_scale, guidance_scale is an input of the transformer, which only distilled models have.
    if "true_cfg_scale" in arguments and not transformers_of(pipe)[0].config.get("guidance_embeds", True):
        unused.append("guidance_scale")
    for name in unused:
        if name in params and params[name] not in ("", arguments[name].default):
            yield f"The input {name} has no effect on this model."


def _ignored_own_params(params: dict[str, Any]) -> Iterator[str]:
    for name, required in DEPENDS_ON.items():
        if params[name] != OWN[name] and not params[required]:
            yield f"The input {name} has no effect without {required}."
    if params["lora"] and params["lora_scale"] == 0:
        yield "The input lora has no effect when lora_scale is 0."
