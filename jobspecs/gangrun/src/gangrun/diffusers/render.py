"""A gangd runner for diffusers video pipelines, on CUDA with NCCL or on the CPU with gloo. See docs/guides/video-model.md.

The model's model_index.json names the pipeline. It must have a transformer, an interrupt property and the arguments in
pipelines.REQUIRED_ARGUMENTS, or else the runner reports bad_model. On CUDA, weights are bfloat16, except as families.py says.

Params, whose defaults are the pipeline's unless stated:

    prompt, seed                Empty, and 0.
    width, height               Rendered at the next size that the model supports, then cropped. Odd sizes are encoded as
                                4:4:4, which some players lack.
    num_frames, frames          Rendered at the next count that the model supports, then trimmed.
    num_inference_steps, steps  The number of denoising steps.
    fps                         The file's frame rate, and the pipeline's fps or frame_rate. 16 if the pipeline has neither.
    lora, lora_scale            A LoRA's name, and its weight (1).
    two_stage                   Generate at half the size, upsample, and refine in refine_steps (10) x refine_strength (0.4)
                                more steps. For LTX-Video 0.9.7 or newer: copy latent_upsampler/ from Lightricks' spatial
                                upscaler into the model's directory.

Any other param, such as negative_prompt or guidance_scale, is passed on if __call__ has such a number, boolean or string
argument. Otherwise it is bad_params, as are the arguments in params.CONTROLLED. Some pipelines, such as EasyAnimate, fail unless
negative_prompt is set, if only to "". SkyReels V2 Diffusion Forcing renders in chunks of `steps` steps each if you set, for
example, base_num_frames = 97 and overlap_history = 17.

Inputs, which are cropped to the video's shape:

    image       The first frame, for pipelines with an image argument. LTXPipeline and SkyReelsV2DiffusionForcingPipeline
                switch to their image-to-video class. In a video model, set takes_image or requires_image.
    last_frame  For pipelines with a last_image argument, except Wan 2.2 TI2V, and for LTXConditionPipeline. Padding is then
                trimmed evenly. In a video model, declare input "last_frame" { type = "image" }.

A LoRA is loras/NAME.safetensors in the model's directory, or else NAME.safetensors in WAN_LORA_DIR. gangd does not distribute or
version the latter: keep it equal on all nodes, and give a changed file a new name. Wan 2.2 applies a LoRA to both experts. An
unknown name, or a file that does not fit the model, is bad_params.

Wan defaults to 1280x720, 81 frames at 16 fps, 40 steps and a guidance_scale of 4. It renders 4n + 1 frames, and multiples of 16
pixels (32 for TI2V). Only Wan runs on several ranks: see sequence_parallel.py. Only rank 0 decodes, in 256-pixel tiles.
"""

import gc
import os
import traceback
from typing import Any, NamedTuple

import diffusers
import torch
from diffusers import DiffusionPipeline

import gangrun
from gangrun.diffusers.families import family_of
from gangrun.diffusers.frames import compression, image_arguments, padded_shape, trim, write_video
from gangrun.diffusers.lora import apply_lora, find_lora, require_same_file
from gangrun.diffusers.params import pipeline_arguments, read_params
from gangrun.diffusers.pipelines import copy_for_run, load_pipeline, locate, prepare, transformers_of
from gangrun.diffusers.sequence_parallel import SequenceParallel
from gangrun.diffusers.two_stage import generate_in_two_stages, load_upsampler, refining_pipeline
from gangrun.diffusers.verification import MODES, Verifier

# A Hub name or a directory, for models that are not in gangd's registry.
MODEL = os.environ.get("WAN_MODEL", "Wan-AI/Wan2.2-T2V-A14B-Diffusers")
# The default follows the build of PyTorch, so that a node with a broken GPU driver fails instead of rendering on its CPU.
DEVICE = os.environ.get("WAN_DEVICE") or ("cuda" if torch.backends.cuda.is_built() else "cpu")
# The tolerance has not been tested on GPUs, where a false alarm would quarantine a healthy one.
VERIFY = os.environ.get("WAN_VERIFY") or ("report" if DEVICE == "cuda" else "enforce")
# LoRAs for all models, besides those in a model's own directory.
LORA_DIR = os.environ.get("WAN_LORA_DIR", "")
BACKENDS = {"cuda": "nccl", "cpu": "gloo"}


class Loaded(NamedTuple):
    pipe: DiffusionPipeline
    parallel: SequenceParallel | None  # None if the model runs on one rank only
    upsampler: torch.nn.Module | None
    name: str
    directory: str


def load(model: gangrun.Model) -> Loaded:
    if DEVICE not in BACKENDS:
        raise ValueError(f"WAN_DEVICE must be cuda or cpu, not {DEVICE!r}")
    if VERIFY not in MODES:
        raise ValueError(f"WAN_VERIFY must be one of {', '.join(MODES)}, not {VERIFY!r}")
    if not model.in_ram:
        require_device()
    source = model.dir or MODEL
    if not model.dir:
        print(f"no weights from gangd's registry for model {model.name!r}: using WAN_MODEL={MODEL}", flush=True)
    directory = locate(source)
    pipe = load_pipeline(directory, DEVICE, model.in_ram)
    prepare(pipe)
    upsampler = load_upsampler(directory, pipe)
    parallel = SequenceParallel(transformers_of(pipe)) if family_of(type(pipe).__name__).sequence_parallel else None
    # A stopped run ends with a garbage collection, which then skips the libraries and the model.
    gc.collect()
    gc.freeze()
    print(f"loaded {source} " + ("into RAM" if model.in_ram else f"on {DEVICE}"), flush=True)
    return Loaded(pipe, parallel, upsampler, model.name or source, directory)


def wake(loaded: Loaded) -> None:
    require_device()
    for part in (loaded.pipe, loaded.upsampler):
        if part is not None and part.device.type != DEVICE:
            part.to(DEVICE)
    print(f"woke {loaded.name} on {DEVICE}", flush=True)


def require_device() -> None:
    if DEVICE == "cuda" and not torch.cuda.is_available():
        raise RuntimeError("CUDA is not available: check the driver, or set WAN_DEVICE=cpu")


def pipeline_for(loaded: Loaded, run: gangrun.Run) -> type:
    """Returns the class that serves this run with the loaded weights."""
    own = type(loaded.pipe)
    if run.world > 1 and not loaded.parallel:
        raise gangrun.Error("bad_params", f"{own.__name__} runs on one GPU, but the gang has {run.world}: request one, "
                                          "and list only one in the video model's measured block")
    if run.params.get("two_stage") is True:
        return refining_pipeline(loaded.upsampler)
    image_pipeline = family_of(own.__name__).image_pipeline
    return getattr(diffusers, image_pipeline) if image_pipeline and run.inputs.get("image") else own


def generate(pipe: DiffusionPipeline, loaded: Loaded, run: gangrun.Run, params: dict[str, Any], arguments: dict[str, Any],
             verifier: Verifier | None) -> Any:
    generator = torch.Generator().manual_seed(params["seed"])  # on the CPU, for the same noise on every GPU
    has_stepped = False

    def after_step(*_: Any) -> dict[str, Any]:
        nonlocal has_stepped
        has_stepped = True
        if verifier:
            verifier.verify_step()
        return {}

    def call(**stage: Any) -> Any:
        return run.call(pipe, generator, **stage, callback_on_step_end=after_step)

    try:
        if params["two_stage"]:
            upsample = diffusers.LTXLatentUpsamplePipeline(pipe.vae, loaded.upsampler)
            return generate_in_two_stages(call, upsample, run, params, arguments)
        return call(**arguments)
    except ValueError as e:
        if has_stepped or run.resumed_step:
            raise
        traceback.print_exc()
        raise gangrun.Error("bad_params", f"{type(pipe).__name__} refuses the params: {e}") from e


def render(loaded: Loaded, run: gangrun.Run) -> str | None:
    pipeline, parallel, verifier = pipeline_for(loaded, run), loaded.parallel, None
    params = read_params(run.params, pipeline, family_of(pipeline.__name__))
    pipe = copy_for_run(loaded.pipe, pipeline)
    shape = padded_shape(pipe, params)
    arguments = pipeline_arguments(params, pipeline) | shape | image_arguments(pipe, run.inputs, shape)
    arguments["output_type"] = "np" if run.rank == 0 else "latent"  # only rank 0 decodes
    lora = params["lora"] and find_lora(params["lora"], [os.path.join(loaded.directory, "loras"), LORA_DIR])
    if run.world > 1:
        run.init_process_group(BACKENDS[DEVICE])
    if lora:
        apply_lora(pipe, lora, params["lora_scale"], parallel)
    try:
        if parallel:
            parallel.configure(run.rank, run.world, run.wait, run.waiting)
            if lora and run.world > 1:
                require_same_file(lora, parallel, pipe.device)
            verifier = Verifier(parallel, run, VERIFY, transformers_of(loaded.pipe)[0].patch_embedding.weight.dtype)
            verifier.agree_on_decoder(pipe.vae, *(shape[side] // compression(pipe, "spatial") for side in ("height", "width")))
        video = generate(pipe, loaded, run, params, arguments, verifier)
    finally:
        if parallel:
            parallel.reset()
    if lora:
        pipe.unload_lora_weights()  # frees its GPU memory now: the copy waits for a garbage collection
    if run.rank != 0:
        return None  # gangd gives this lane to another gang while rank 0 decodes
    if verifier:
        verifier.verify_decoder(pipe.vae)
    run.stage("write")
    path = os.path.join(run.output_dir, "video.mp4")
    write_video(path, trim(video.frames[0], params, keep_last=bool(run.inputs.get("last_frame"))), params["fps"])
    return path


if __name__ == "__main__":
    gangrun.serve(load, render, model=MODEL, resume_shards="any", wake=wake)
