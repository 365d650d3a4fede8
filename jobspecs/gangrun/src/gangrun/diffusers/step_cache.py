"""Enables one of diffusers' step caches for one run. gangrun saves its state in checkpoints."""

import functools
import json
import math
from collections.abc import Callable
from typing import Any

import diffusers
import torch
from diffusers import DiffusionPipeline
from diffusers.hooks.first_block_cache import FBCHeadBlockHook

import gangrun
from gangrun.diffusers.collectives import Ranks
from gangrun.diffusers.families import family_of
from gangrun.diffusers.pipelines import transformers_of


def _is_number(value: Any) -> bool:
    return type(value) in (int, float) and 0 <= value < math.inf


Rule = tuple[str, Callable[[Any], bool]]
NUMBER: Rule = ("a non-negative number", _is_number)
COUNT: Rule = ("a positive integer", lambda value: type(value) is int and value > 0)
NUMBERS: Rule = ("a list of numbers", lambda value: type(value) is list and bool(value) and all(map(_is_number, value)))
OPTIONS: dict[str, dict[str, Rule]] = {
    "off": {},
    "first_block": {"threshold": NUMBER},
    "mag": {"mag_ratios": NUMBERS, "threshold": NUMBER, "max_skip_steps": COUNT, "retention_ratio": NUMBER},
    "taylorseer": dict.fromkeys(("cache_interval", "disable_cache_before_step", "disable_cache_after_step", "max_order"), COUNT),
}
# TaylorSeer's lite mode, extended to sound. Its default patterns match no layer of Wan or LTX.
TAYLORSEER_LAYERS = {"skip_predict_identifiers": [r"\w*blocks\.\d+"], "cache_identifiers": ["(audio_)?proj_out"]}


def parse_step_cache(text: str) -> tuple[str, dict[str, Any]]:
    """Returns the name and the options of a text such as "first_block threshold=0.2"."""
    name, *words = text.split() or ["off"]
    if name not in OPTIONS:
        raise gangrun.Error("bad_params", f"step_cache must begin with one of {', '.join(OPTIONS)}, not {name!r}")
    options = {}
    for option, _, value in (word.partition("=") for word in words):
        if option not in OPTIONS[name]:
            raise gangrun.Error("bad_params", f"step_cache {name} has no option {option!r}: it has {list(OPTIONS[name])}")
        wanted, is_valid = OPTIONS[name][option]
        try:
            options[option] = json.loads(value)
        except ValueError:
            options[option] = None
        if not is_valid(options[option]):
            raise gangrun.Error("bad_params", f"step_cache: {option} must be {wanted}, in JSON without spaces, not {value!r}")
    if name == "mag" and "mag_ratios" not in options:
        raise gangrun.Error("bad_params", "step_cache mag needs the model's mag_ratios")
    return name, options


def cache_config(text: str, pipe: DiffusionPipeline, params: dict[str, Any]) -> Any:
    """Returns diffusers' configuration of the cache, or None if it is off."""
    name, options = parse_step_cache(text)
    if name == "off":
        return None
    if name not in (supported := family_of(type(pipe).__name__).step_caches):
        raise gangrun.Error("bad_params", f"step_cache must be {' or '.join(['off', *supported])} for {type(pipe).__name__}")
    if name == "first_block":
        return diffusers.FirstBlockCacheConfig(**options)
    if name == "taylorseer":
        return diffusers.TaylorSeerCacheConfig(**options, **TAYLORSEER_LAYERS)
    if params["two_stage"] or len(transformers_of(pipe)) > 1:  # each would read the ratios from their beginning
        raise gangrun.Error("bad_params", "step_cache mag does not support two experts or two stages: use first_block")
    return diffusers.MagCacheConfig(**options, num_inference_steps=params["num_inference_steps"])


def enable_cache(model: torch.nn.Module, config: Any, ranks: Ranks) -> None:
    """The layers must be the run's own copy."""
    model.enable_cache(config)
    for layer in model.modules() if ranks.world > 1 else ():
        for hook in layer._diffusers_hook.hooks.values() if hasattr(layer, "_diffusers_hook") else ():
            if isinstance(hook, FBCHeadBlockHook):  # the other caches decide by the step's number
                hook._should_compute_remaining_blocks = functools.partial(_has_changed, hook, ranks)


def free_finished_caches(pipe: DiffusionPipeline, index: int) -> None:
    """After a step, frees the caches that no later step reads. Each holds gigabytes, which diffusers keeps during the decode."""
    cached = [model for model in transformers_of(pipe) if getattr(model, "is_cache_enabled", False)]
    if cached and index + 1 < pipe._num_timesteps:
        boundary = (pipe.config.get("boundary_ratio") or 0) * pipe.scheduler.config.num_train_timesteps
        cached = cached[:1] if len(cached) == 2 and pipe.scheduler.timesteps[index + 1] < boundary else []
    for model in cached:
        model._reset_stateful_cache()


def _has_changed(hook: FBCHeadBlockHook, ranks: Ranks, residual: torch.Tensor) -> bool:
    """Applies FirstBlockCache's test to all ranks' tokens. A rank that skipped blocks alone would miss their collectives."""
    previous = hook.state_manager.get_state().head_block_residual
    if previous is None:
        return True
    own = torch.stack([part.abs().sum(dtype=torch.float32) for part in (residual - previous, previous)])
    change, size = map(math.fsum, ranks.gather(own).T.tolist())
    return change > hook.threshold * size
