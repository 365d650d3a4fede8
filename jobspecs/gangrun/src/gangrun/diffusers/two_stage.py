"""LTX's two stages: generate at half the size, upsample the latents, and refine them with a few steps."""

import os
from collections.abc import Callable
from typing import Any

import diffusers
import torch
from diffusers.pipelines.ltx.modeling_latent_upsampler import LTXLatentUpsamplerModel

import gangrun
from gangrun.diffusers.pipelines import LOAD_ERRORS, bad_model

UPSAMPLER = "latent_upsampler"  # its directory in the model's


def load_upsampler(directory: str, pipe: diffusers.DiffusionPipeline) -> torch.nn.Module | None:
    path = os.path.join(directory, UPSAMPLER)
    if not os.path.isdir(path) or not isinstance(pipe.vae, diffusers.AutoencoderKLLTXVideo):
        return None
    try:
        return LTXLatentUpsamplerModel.from_pretrained(path, torch_dtype=pipe.vae.dtype).to(pipe.device)
    except LOAD_ERRORS as e:
        raise bad_model(f"the model's {UPSAMPLER} cannot be loaded", e) from e


def refining_pipeline(upsampler: torch.nn.Module | None) -> type:
    """Returns the class that runs both stages."""
    if upsampler is None:
        raise gangrun.Error("bad_params", f"two_stage needs an LTX model with a directory {UPSAMPLER}")
    return diffusers.LTXConditionPipeline


def generate_in_two_stages(call: Callable[..., Any], upsample: diffusers.DiffusionPipeline, run: gangrun.Run,
                           params: dict[str, Any], arguments: dict[str, Any]) -> Any:
    """call runs one stage. arguments are those for a single stage at the full size."""
    refining_steps = int(params["refine_steps"] * params["refine_strength"])  # as the pipeline counts them
    if refining_steps < 1:
        raise gangrun.Error("bad_params", "refine_steps times refine_strength must be at least 1")
    run.expect_steps(arguments["num_inference_steps"] + refining_steps)
    small = call(**arguments | {"width": arguments["width"] // 2, "height": arguments["height"] // 2, "output_type": "latent"})
    latents = upsample(latents=small.frames, output_type="latent").frames
    return call(**arguments | {"num_inference_steps": params["refine_steps"], "denoise_strength": params["refine_strength"],
                               "latents": latents})
