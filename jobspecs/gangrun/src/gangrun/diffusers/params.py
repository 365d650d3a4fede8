"""Validates a gang's params against the arguments of a pipeline's __call__."""

import inspect
import types
import typing
from collections.abc import Mapping
from typing import Any

import gangrun
from gangrun.diffusers.families import Family
from gangrun.diffusers.pipelines import arguments_of

ALIASES = {"frames": "num_frames", "steps": "num_inference_steps"}  # the names that the video service uses
# The params that the runner interprets, and their defaults. The others are arguments of the pipeline.
OWN = {
    "seed": 0, "fps": 16, "lora": "", "lora_scale": 1.0, "two_stage": False, "refine_steps": 10, "refine_strength": 0.4,
    "step_cache": "",
}
FPS_ARGUMENTS = ("fps", "frame_rate")
# Arguments that the runner sets, or that would break its assumption of one video from noise.
CONTROLLED = {
    "generator", "output_type", "return_dict", "num_videos_per_prompt", "num_images_per_prompt", "callback_steps", "frame_rate",
    "image", "last_image", "video", "frame_index", "latents", "denoise_strength",
}
RANGES = {
    "seed": (-2**63, 2**64 - 1), "width": (1, 8192), "height": (1, 8192), "num_frames": (1, 100_000), "fps": (1, 240),
    "num_inference_steps": (1, 10_000), "guidance_scale": (0, 1000), "lora_scale": (-100, 100), "refine_steps": (1, 10_000),
    "refine_strength": (0, 1),
}
SCHEDULES = {"sigmas": 1, "timesteps": 1000}  # the lists that distilled models need, and their highest values
# For a negative prompt on HunyuanVideo. It is low, because it multiplies the guidance that is distilled into the model.
TRUE_CFG_SCALE = 2.0
PLAIN = {bool: "true or false", int: "an integer", float: "a number", str: "a string"}


def read_params(given: dict[str, Any], pipeline: type, family: Family) -> dict[str, Any]:
    """Returns the params with their defaults. A size or frame count is missing if the pipeline computes its default."""
    arguments = arguments_of(pipeline)
    accepted = {name: kinds for name, argument in arguments.items() if name not in CONTROLLED and (kinds := _kinds(argument))}
    accepted |= {name: {type(default)} for name, default in OWN.items()} | {"fps": {float}}
    params: dict[str, Any] = {**OWN, "prompt": ""}
    for name in ("width", "height", "num_frames", "num_inference_steps", *FPS_ARGUMENTS):
        if name in arguments and type(arguments[name].default) in (int, float):
            params["fps" if name in FPS_ARGUMENTS else name] = arguments[name].default
    params |= family.defaults
    for alias, value in given.items():
        name = ALIASES.get(alias, alias)
        if name in SCHEDULES:
            params |= {} if value is None else _schedule(name, given, pipeline)
        elif name in accepted:
            if value is not None or name in RANGES:
                params[name] = _checked(alias, value, accepted[name])
        elif name != "negative_prompt" or value:  # an empty one requests nothing
            raise gangrun.Error("bad_params", f"unknown param {alias}: use {', '.join(sorted({*accepted, *ALIASES}))}")
    return _true_guidance(params, arguments) | params


def _true_guidance(params: dict[str, Any], arguments: Mapping[str, inspect.Parameter]) -> dict[str, Any]:
    """HunyuanVideo ignores a negative prompt without true_cfg_scale, and the reverse. Returns a default for the missing one."""
    if "true_cfg_scale" in params:
        return {"negative_prompt": ""}
    if has_text(params, "negative_prompt") and "true_cfg_scale" in arguments and arguments["true_cfg_scale"].default <= 1:
        return {"true_cfg_scale": TRUE_CFG_SCALE}
    return {}


def has_text(params: dict[str, Any], name: str) -> bool:
    """A client sends a space to turn off a model's default negative prompt."""
    return bool(params.get(name, "").strip())


def pipeline_arguments(params: dict[str, Any], pipeline: type) -> dict[str, Any]:
    rates = {name: params["fps"] for name in FPS_ARGUMENTS if name in arguments_of(pipeline)}
    return {name: value for name, value in params.items() if name not in OWN} | rates


def _schedule(name: str, given: dict[str, Any], pipeline: type) -> dict[str, Any]:
    # These have the argument, but pass sigmas of their own with it, which diffusers then refuses.
    has_own_sigmas = pipeline.__name__.startswith(("LTXPipeline", "LTXImageToVideo", "LTX2"))
    if name not in arguments_of(pipeline) or name == "timesteps" and has_own_sigmas:
        raise gangrun.Error("bad_params", f"{pipeline.__name__} does not support {name}")
    values = given[name]
    is_valid = type(values) is list and values and all(type(v) in (int, float) and 0 < v <= SCHEDULES[name] for v in values)
    if not is_valid or values != sorted(set(values), reverse=True):
        raise gangrun.Error("bad_params", f"{name} must be a decreasing list of numbers above 0 and up to {SCHEDULES[name]}")
    if any(given.get(steps, len(values)) != len(values) for steps in ("steps", "num_inference_steps")):
        raise gangrun.Error("bad_params", f"steps must be {len(values)}, the length of {name}")
    if given.get("two_stage"):
        raise gangrun.Error("bad_params", f"two_stage does not support {name}")
    return {name: values, "num_inference_steps": len(values)}


def _kinds(argument: inspect.Parameter) -> set[type]:
    """Returns the plain types that an argument takes, by its annotation or else by its default."""
    annotation = argument.annotation
    if annotation is argument.empty or isinstance(annotation, str):
        return {type(argument.default)} & PLAIN.keys()
    is_union = typing.get_origin(annotation) in (typing.Union, types.UnionType)
    return {kind for kind in PLAIN if kind in (typing.get_args(annotation) if is_union else (annotation,))}


def _checked(alias: str, value: Any, kinds: set[type]) -> Any:
    wanted = " or ".join(text for kind, text in PLAIN.items() if kind in kinds)
    has_type = type(value) in kinds or (type(value) is int and float in kinds)
    if limits := RANGES.get(ALIASES.get(alias, alias)):
        if not has_type or not limits[0] <= value <= limits[1]:
            raise gangrun.Error("bad_params", f"{alias} must be {wanted} from {limits[0]} to {limits[1]}, not {value!r}")
    elif not has_type:
        raise gangrun.Error("bad_params", f"{alias} must be {wanted}, not {type(value).__name__}")
    return value
