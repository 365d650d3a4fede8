"""Loads a diffusers video pipeline, and makes the copies of it that runs work on."""

import copy
import inspect
import json
import os
import sys
from collections.abc import Mapping
from typing import Any

import diffusers
import torch
from diffusers import DiffusionPipeline
from huggingface_hub.errors import HFValidationError, OfflineModeIsEnabled, RepositoryNotFoundError
from safetensors import SafetensorError

import gangrun
from gangrun.diffusers.families import family_of

REQUIRED_ARGUMENTS = ("prompt", "width", "height", "num_frames", "num_inference_steps", "generator", "callback_on_step_end")
LOAD_ERRORS = (OSError, ValueError, SafetensorError)
TRANSFORMERS = ("transformer", "transformer_2")


def bad_model(message: str, detail: object) -> gangrun.Error:
    """Logs the detail, which may contain the node's paths, and returns an error without it."""
    print(f"{message}: {detail}", file=sys.stderr, flush=True)
    return gangrun.Error("bad_model", f"{message}; the lane's log has the details")


def locate(source: str) -> str:
    """Returns the directory of a model that is given as a directory or a Hub name."""
    if source.startswith(("/", ".")) or source.count("/") > 1 or os.path.exists(source):
        if not os.path.isfile(os.path.join(source, "model_index.json")):
            raise bad_model("the model (from the registry, or else WAN_MODEL) is not a directory with a model_index.json", source)
        return source
    try:
        return str(DiffusionPipeline.download(source))
    except LOAD_ERRORS as e:
        if isinstance(e.__cause__ or e, HFValidationError | OfflineModeIsEnabled | RepositoryNotFoundError):
            raise bad_model(f"WAN_MODEL: cannot download {source}", e) from e
        raise  # a download may succeed next time


def load_pipeline(directory: str, device: str, in_ram: bool) -> DiffusionPipeline:
    try:
        with open(os.path.join(directory, "model_index.json")) as index:
            name = str(json.load(index).get("_class_name"))
        if not hasattr(diffusers, name):
            raise bad_model(f"diffusers {diffusers.__version__} has no pipeline {name}", directory)
        options = {"torch_dtype": family_of(name).cuda_dtypes if device == "cuda" else torch.float32}
        # device_map moves each tensor to the GPU as it is read. Without it, every rank holds the whole model in host memory.
        if device == "cuda" and not in_ram:
            options["device_map"] = "cuda"
        return DiffusionPipeline.from_pretrained(directory, **options)
    except LOAD_ERRORS as e:
        raise bad_model("the model's files cannot be loaded", f"{directory}: {e}") from e


def prepare(pipe: DiffusionPipeline) -> None:
    """Checks that the runner can drive a pipeline that was just loaded, and sets it up for inference."""
    missing = [name for name in REQUIRED_ARGUMENTS if name not in arguments_of(type(pipe))]
    missing += [name for name in ("interrupt",) if not hasattr(type(pipe), name)]
    missing += [] if transformers_of(pipe) else ["transformer"]
    if missing:
        raise gangrun.Error("bad_model", f"this runner does not support {type(pipe).__name__}, which has no {', '.join(missing)}")
    # Published checkpoints store T5's embedding table once, as "shared", and do not tie it. transformers 5.0 to 5.2 then leave
    # the encoder's own table uninitialized, which loses the prompt.
    if hasattr(getattr(pipe, "text_encoder", None), "shared"):
        pipe.text_encoder.set_input_embeddings(pipe.text_encoder.shared)
    # Tiling bounds the memory of a decode. diffusers 0.35 cannot tile the patched VAE of Wan 2.2 TI2V.
    is_patched = isinstance(pipe.vae, diffusers.AutoencoderKLWan) and pipe.vae.config.patch_size is not None
    if hasattr(pipe.vae, "enable_tiling") and not (is_patched and diffusers.__version__.startswith("0.35.")):
        pipe.vae.enable_tiling()


def arguments_of(pipeline: type) -> Mapping[str, inspect.Parameter]:
    return inspect.signature(pipeline.__call__).parameters


def transformers_of(pipe: DiffusionPipeline) -> list[torch.nn.Module]:
    return [model for name in TRANSFORMERS if (model := getattr(pipe, name, None)) is not None]


def copy_for_run(pipe: DiffusionPipeline, pipeline: type) -> DiffusionPipeline:
    """Returns a pipeline of the given class that shares the layers of pipe.

    Its transformers are shallow copies, because a call may change their configuration, as SkyReels' causal_block_size does.
    """
    own: Any = copy.copy(pipe) if pipeline is type(pipe) else pipeline(**pipe.components)
    vars(own).update({name: copy.copy(model) for name, model in vars(own).items() if name in TRANSFORMERS and model})
    own.set_progress_bar_config(disable=True)
    return own
