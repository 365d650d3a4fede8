"""Loads a diffusers video pipeline, and makes the copies of it that runs work on."""

import copy
import inspect
import json
import os
import sys
from collections.abc import Iterable, Mapping
from http import HTTPStatus
from typing import Any

import diffusers
import torch
from diffusers import DiffusionPipeline
from huggingface_hub import hf_hub_download
from huggingface_hub.errors import HFValidationError, OfflineModeIsEnabled, RepositoryNotFoundError
from safetensors import SafetensorError
from transformers.utils import is_protobuf_available, is_sentencepiece_available

import gangrun
from gangrun.diffusers.decoding import avoid_copies, configure_tiling
from gangrun.diffusers.device import fix_device
from gangrun.diffusers.families import family_of
from gangrun.diffusers.schedule import keep_precision

REQUIRED_ARGUMENTS = ("prompt", "width", "height", "num_frames", "num_inference_steps", "generator", "callback_on_step_end")
LOAD_ERRORS = (OSError, ValueError, SafetensorError)
TOKENIZER_FILES = ("spiece.model", "tokenizer.json")
TRANSFORMERS = ("transformer", "transformer_2")


def bad_model(message: str, detail: object) -> gangrun.Error:
    """Logs the detail, which may contain the node's paths, and returns an error without it."""
    print(f"{message}: {detail}", file=sys.stderr, flush=True)
    return gangrun.Error("bad_model", f"{message}; the lane's log has the details")


def locate(source: str) -> str:
    """Returns the directory of a model that is given as a directory or a Hub name."""
    if source.startswith(("/", ".")) or source.count("/") > 1 or os.path.exists(source):
        if not os.path.isfile(os.path.join(source, "model_index.json")):
            raise bad_model("the model (from the registry, or else GANGRUN_MODEL or WAN_MODEL) is not a directory with a "
                            "model_index.json", source)
        return source
    try:
        supported_pipeline(hf_hub_download(source, "model_index.json"))
        return str(DiffusionPipeline.download(source))
    except LOAD_ERRORS as e:
        cause = e.__cause__ or e
        is_missing = getattr(getattr(cause, "response", None), "status_code", None) == HTTPStatus.NOT_FOUND
        final = HFValidationError | OfflineModeIsEnabled | RepositoryNotFoundError
        if is_missing or isinstance(e, final) or isinstance(cause, final):
            raise bad_model(f"cannot download the template's model {source}", e) from e
        raise  # a download may succeed next time


def supported_pipeline(index_path: str) -> str:
    """Returns the class name in a model_index.json, if the runner can drive that class."""
    with open(index_path) as file:
        index = json.load(file)
    name = str(index.get("_class_name"))
    if not isinstance(pipeline := getattr(diffusers, name, None), type):
        raise bad_model(f"diffusers {diffusers.__version__} has no pipeline {name}", index_path)
    missing = [argument for argument in REQUIRED_ARGUMENTS if argument not in arguments_of(pipeline)]
    missing += [] if "interrupt" in dir(pipeline) else ["interrupt"]
    missing += [names[0] for names in (TRANSFORMERS, ("vae",)) if not any(any(index.get(part) or ()) for part in names)]
    if missing:
        raise gangrun.Error("bad_model", f"this runner does not support {name}, which has no {', '.join(missing)}")
    return name


def load_pipeline(directory: str, device: str, in_ram: bool) -> DiffusionPipeline:
    try:
        name = supported_pipeline(os.path.join(directory, "model_index.json"))
        options = {"torch_dtype": family_of(name).cuda_dtypes if device == "cuda" else torch.float32}
        # device_map moves each tensor to the GPU as it is read. Without it, every rank holds the whole model in host memory.
        if device == "cuda" and not in_ram:
            options["device_map"] = "cuda"
        return DiffusionPipeline.from_pretrained(directory, **options)
    except LOAD_ERRORS as e:
        has_only_spiece = [os.path.exists(f"{directory}/tokenizer/{file}") for file in TOKENIZER_FILES] == [True, False]
        if has_only_spiece and not (is_sentencepiece_available() and is_protobuf_available()):
            raise bad_model("the model's tokenizer needs sentencepiece and protobuf: install gangrun[diffusers]", e) from e
        raise bad_model("the model's files cannot be loaded", f"{directory}: {e}") from e


def prepare(pipe: DiffusionPipeline) -> None:
    """Sets up a pipeline that was just loaded for inference."""
    # Published checkpoints store T5's embedding table once, as "shared", and do not tie it. transformers 5.0 to 5.2 then leave
    # the encoder's own table uninitialized, which loses the prompt.
    if hasattr(getattr(pipe, "text_encoder", None), "shared"):
        pipe.text_encoder.set_input_embeddings(pipe.text_encoder.shared)
    configure_tiling(pipe.vae)


def arguments_of(pipeline: type) -> Mapping[str, inspect.Parameter]:
    return inspect.signature(pipeline.__call__).parameters


def transformers_of(pipe: DiffusionPipeline) -> list[torch.nn.Module]:
    return [model for name in TRANSFORMERS if (model := getattr(pipe, name, None)) is not None]


def copy_for_run(pipe: DiffusionPipeline, pipeline: type) -> DiffusionPipeline:
    """Returns a pipeline of the given class that shares the layers of pipe.

    Its transformers are shallow copies, because a call may change their configuration, as SkyReels' causal_block_size does.
    """
    if pipeline is type(pipe):
        own: Any = copy.copy(pipe)
    else:  # from_pipe would convert the shared weights to one dtype
        given = {**pipe.config, **pipe.components}
        own = pipeline(**{name: given[name] for name in inspect.signature(pipeline).parameters if name in given})
    fix_device(own, pipe)
    avoid_copies(own)
    keep_precision(own)
    vars(own).update({name: copy.copy(model) for name, model in vars(own).items() if name in TRANSFORMERS and model})
    own.set_progress_bar_config(disable=True)
    return own


def copy_layers(pipe: DiffusionPipeline, components: Iterable[str], keep: object) -> None:
    """Gives a run's pipeline its own layers on the same weights, with references to keep left as they are.

    LoRAs, caches and other hooks go into those. The loaded model never changes, so a cancellation leaves nothing to undo.
    """
    for name in components:
        if (model := getattr(pipe, name, None)) is not None:
            shared: dict[int, object] = {id(value): value for value in (*model.parameters(), *model.buffers(), keep)}
            # New Parameter objects on the same memory, because peft changes requires_grad, by which PyTorch selects kernels.
            # Quantized weights have other classes, and no gradients.
            shared |= {id(p): type(p)(p.data, p.requires_grad) for p in model.parameters() if type(p) is torch.nn.Parameter}
            vars(pipe)[name] = copy.deepcopy(model, shared)
