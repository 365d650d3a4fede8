"""A gangd runner for diffusers video pipelines, on CUDA with NCCL or on the CPU with gloo. See docs/reference/diffusers.md."""

import atexit
import gc
import os
import traceback
from typing import Any, NamedTuple

import diffusers
import torch
from diffusers import DiffusionPipeline

import gangrun
from gangrun.diffusers import spare_layers
from gangrun.diffusers.collectives import Ranks
from gangrun.diffusers.context_parallel import ContextParallel, require_splittable
from gangrun.diffusers.decoding import OUTPUT_TYPE, fit_tiles, frames_of, sound_of
from gangrun.diffusers.driver import require_driver
from gangrun.diffusers.families import family_of
from gangrun.diffusers.frames import compression, image_arguments, padded_shape, trim
from gangrun.diffusers.kernels import (
    compile_blocks,
    interrupted_compiler,
    is_from_attention_backend,
    require_compilable,
    set_attention_backend,
)
from gangrun.diffusers.lora import PAIR, apply_lora, find_lora, require_same_file
from gangrun.diffusers.mp4 import write_video
from gangrun.diffusers.notices import send_notices
from gangrun.diffusers.params import pipeline_arguments, read_params
from gangrun.diffusers.pipelines import TRANSFORMERS, copy_for_run, copy_layers, load_pipeline, locate, prepare, transformers_of
from gangrun.diffusers.prompts import PromptObserver
from gangrun.diffusers.sequence_parallel import SequenceParallel
from gangrun.diffusers.settings import require_choice, setting, warn_of_unknown_settings
from gangrun.diffusers.spare_layers import Layers
from gangrun.diffusers.step_cache import cache_config, enable_cache, free_finished_caches, parse_step_cache
from gangrun.diffusers.two_stage import generate_in_two_stages, load_upsampler, refining_pipeline
from gangrun.diffusers.verification import MODES, Verifier

# A Hub name or a directory, for models that are not in gangd's registry.
MODEL = setting("GANGRUN_MODEL", "Wan-AI/Wan2.2-T2V-A14B-Diffusers")
# The names that stand for MODEL. If there are none, every name that is not in the registry does.
MODEL_NAMES = setting("GANGRUN_MODEL_NAMES").replace(",", " ").split()
# The model name of a gang that requests none. A lane's job is gangd.TEMPLATE.NODE.LANE.
TEMPLATE = os.environ.get("NOMAD_JOB_PARENT_ID", "").removeprefix("gangd.").rsplit(".", 2)[0]
# The default follows the build of PyTorch, so that a node with a broken GPU driver fails instead of rendering on its CPU.
DEVICE = setting("GANGRUN_DEVICE", "cuda" if torch.backends.cuda.is_built() else "cpu")
# The tolerance has not been tested on GPUs, where a false alarm would quarantine a healthy one.
VERIFY = setting("GANGRUN_VERIFY", "report" if DEVICE == "cuda" else "enforce")
# LoRAs for all models, besides those in a model's own directory.
LORA_DIR = setting("GANGRUN_LORA_DIR")
STEP_CACHE = setting("GANGRUN_STEP_CACHE", "off")
COMPILE = setting("GANGRUN_COMPILE", "off")
ATTENTION_BACKEND = setting("GANGRUN_ATTENTION_BACKEND")
BACKENDS = {"cuda": "nccl", "cpu": "cpu:gloo"}  # unless the name has "cpu", diffusers exchanges sizes on a GPU


class Loaded(NamedTuple):
    pipe: DiffusionPipeline
    parallel: SequenceParallel | None  # for Wan
    upsampler: torch.nn.Module | None
    name: str
    directory: str
    substituted: bool = False  # MODEL stands in for a name that may mean other weights


def check_settings() -> None:
    require_choice("GANGRUN_DEVICE", DEVICE, list(BACKENDS))
    require_choice("GANGRUN_VERIFY", VERIFY, MODES)
    try:
        parse_step_cache(STEP_CACHE)
    except gangrun.Error as e:
        raise ValueError(f"GANGRUN_STEP_CACHE: {e}") from e
    if "sage" in ATTENTION_BACKEND.lower() and VERIFY != "off":
        raise ValueError("SageAttention quantizes, which verification would take for a faulty GPU: set GANGRUN_VERIFY=off")


def load(model: gangrun.Model) -> Loaded:
    check_settings()
    if DEVICE == "cuda":
        require_driver()
    if not model.in_ram:
        require_device()
    source = model.dir or MODEL
    if model.name and not model.dir:
        if MODEL_NAMES and model.name not in MODEL_NAMES:
            raise gangrun.Error("bad_model", f"the model {model.name!r} is not in gangd's registry: push it, or add it to the "
                                             "template's model_names if it is the template's own model")
        print(f"no weights from gangd's registry for model {model.name!r}: using the template's model {MODEL}", flush=True)
    directory = locate(source)
    pipe = load_pipeline(directory, DEVICE, model.in_ram)
    prepare(pipe)
    upsampler = load_upsampler(directory, pipe)
    parallel = SequenceParallel(transformers_of(pipe)) if family_of(type(pipe).__name__).sequence_parallel else None
    # A stopped run ends with a garbage collection, which then skips the libraries and the model.
    gc.collect()
    gc.freeze()
    print(f"loaded {source} " + ("into RAM" if model.in_ram else f"on {DEVICE}"), flush=True)
    substituted = not model.dir and model.name not in ("", TEMPLATE, MODEL, *MODEL_NAMES)
    return Loaded(pipe, parallel, upsampler, model.name or source, directory, substituted)


def wake(loaded: Loaded) -> None:
    require_device()
    spare_layers.release()  # they would keep the earlier device and attention backend
    for part in (loaded.pipe, loaded.upsampler):
        if part is not None and part.device.type != DEVICE:
            part.to(DEVICE)
    for model in transformers_of(loaded.pipe):
        if ATTENTION_BACKEND:  # not in load, because each process must import the kernels
            set_attention_backend(model, ATTENTION_BACKEND)
        if COMPILE != "off":
            require_compilable(model, COMPILE)
    print(f"woke {loaded.name} on {DEVICE}", flush=True)


def park(_: Loaded) -> None:
    spare_layers.release()


def require_device() -> None:
    if DEVICE == "cuda" and not torch.cuda.is_available():
        raise RuntimeError("CUDA is not available: check the driver, or set GANGRUN_DEVICE=cpu")


def pipeline_for(loaded: Loaded, run: gangrun.Run) -> type:
    """Returns the class that serves this run with the loaded weights."""
    own = type(loaded.pipe)
    if run.params.get("two_stage") is True:
        return refining_pipeline(loaded.upsampler)
    family = family_of(own.__name__)
    can_switch = family.image_pipeline and (not family.image_config or loaded.pipe.config.get(family.image_config))
    return getattr(diffusers, family.image_pipeline) if can_switch and run.inputs.get("image") else own


def configure_models(pipe: DiffusionPipeline, loaded: Loaded, run: gangrun.Run, params: dict[str, Any]) -> Layers | None:
    """Connects the ranks, and applies the LoRA, compilation, step cache and context parallelism to the run's pipeline.

    Returns the run's own layers, if the next run can use them.
    """
    spare = spare_layers.take(loaded.pipe)  # before any collective: they must not outlive a group that a stop aborts
    splits_context = run.world > 1 and not loaded.parallel
    if splits_context:
        require_splittable(transformers_of(pipe)[0], run.world)
    cache_text = params["step_cache"] or STEP_CACHE
    cache = cache_config(cache_text, pipe, params)
    lora = params["lora"] and find_lora(params["lora"], [os.path.join(loaded.directory, "loras"), LORA_DIR])
    if run.world > 1:
        run.init_process_group(BACKENDS[DEVICE])
    ranks = Ranks(run.rank, run.world, run.wait)
    if lora:
        apply_lora(pipe, lora, params["lora_scale"], loaded.parallel)
        if run.rank == 0 and os.path.isfile(lora) and len(transformers_of(pipe)) > 1:
            run.warn("assumed_weights", f"the LoRA {params['lora']} is one file, and was applied to both experts: "
                                        f"a pair must be {PAIR}")
        if run.world > 1:
            require_same_file(lora, ranks, pipe.device)
        wrap_layers(pipe, cache, ranks, splits_context)
        return None
    if not (splits_context or cache or COMPILE != "off"):
        return None

    group = torch.distributed.group.WORLD if splits_context else None
    cached_steps = getattr(cache, "num_inference_steps", None)
    settings = (run.rank, run.world, group, COMPILE, cache_text, cached_steps)
    if spare and spare.settings == settings:
        spare.ranks.wait = run.wait
        vars(pipe).update(spare.transformers)
        return spare
    copy_layers(pipe, TRANSFORMERS, keep=loaded.parallel)
    wrap_layers(pipe, cache, ranks, splits_context)
    transformers = {name: model for name, model in vars(pipe).items() if name in TRANSFORMERS and model}
    return Layers(settings, transformers, ranks)


def wrap_layers(pipe: DiffusionPipeline, cache: Any, ranks: Ranks, splits_context: bool) -> None:
    """The layers must be the run's own copy."""
    for model in transformers_of(pipe):  # each wraps the one before
        if COMPILE != "off":
            compile_blocks(model, COMPILE)
        if cache:
            enable_cache(model, cache, ranks)
        if splits_context:
            ContextParallel(model, ranks)


def generate(pipe: DiffusionPipeline, loaded: Loaded, run: gangrun.Run, params: dict[str, Any], arguments: dict[str, Any],
             verifier: Verifier | None, prompts: PromptObserver) -> Any:
    generator = torch.Generator().manual_seed(params["seed"])  # on the CPU, for the same noise on every GPU
    has_stepped = False

    def after_step(_pipe: DiffusionPipeline, index: int, *_: Any) -> dict[str, Any]:
        nonlocal has_stepped
        has_stepped = True
        if verifier:
            verifier.verify_step()
        free_finished_caches(pipe, index)
        return {}

    def call(**stage: Any) -> Any:
        prompts.begin_call()
        return run.call(pipe, generator, **stage, callback_on_step_end=after_step)

    try:
        if params["two_stage"]:
            upsample = diffusers.LTXLatentUpsamplePipeline(pipe.vae, loaded.upsampler)
            return generate_in_two_stages(call, upsample, run, params, arguments)
        return call(**arguments)
    except ValueError as e:
        if ATTENTION_BACKEND and is_from_attention_backend(e):
            raise gangrun.Error("bad_model", f"GANGRUN_ATTENTION_BACKEND does not suit {type(pipe).__name__}: {e}") from e
        if has_stepped or run.resumed_step:
            raise
        traceback.print_exc()
        raise gangrun.Error("bad_params", f"{type(pipe).__name__} refuses the params: {e}") from e


def render(loaded: Loaded, run: gangrun.Run) -> str | None:
    pipeline, parallel, verifier = pipeline_for(loaded, run), loaded.parallel, None
    params = read_params(run.params, pipeline, family_of(pipeline.__name__))
    if loaded.substituted and run.rank == 0:
        run.warn("assumed_weights", f"the model {loaded.name!r} is not in gangd's registry, so the template's own weights "
                                    "were used: push it, or add it to the template's model_names")
    pipe = copy_for_run(loaded.pipe, pipeline)
    prompts = PromptObserver(pipe)
    shape = padded_shape(pipe, params)
    fit_tiles(pipe, shape)
    arguments = pipeline_arguments(params, pipeline) | shape
    arguments |= image_arguments(pipe, run.inputs, arguments)
    arguments["output_type"] = OUTPUT_TYPE if run.rank == 0 else "latent"  # only rank 0 decodes
    try:
        layers = configure_models(pipe, loaded, run, params)
        if parallel:
            parallel.configure(run.rank, run.world, run.wait, run.waiting)
            verifier = Verifier(parallel, run, VERIFY, transformers_of(loaded.pipe)[0].patch_embedding.weight.dtype)
            verifier.agree_on_decoder(pipe.vae, *(shape[side] // compression(pipe, "spatial") for side in ("height", "width")))
        video = generate(pipe, loaded, run, params, arguments, verifier, prompts)
    except gangrun.Cancelled as e:
        if COMPILE != "off" and interrupted_compiler(e):
            run.retire("a stop interrupted torch.compile")
        raise
    finally:
        if parallel:
            parallel.reset()
    if layers:
        spare_layers.keep(loaded.pipe, layers)
    if params["lora"]:
        pipe.unload_lora_weights()  # frees its GPU memory now: the copy waits for a garbage collection
    if run.rank != 0:
        return None  # gangd gives this lane to another gang while rank 0 decodes
    send_notices(run, pipe, params, prompts)
    if verifier:
        verifier.verify_decoder(pipe.vae)
    run.stage("write")
    path = os.path.join(run.output_dir, "video.mp4")
    frames, sound = trim(frames_of(video), params, keep_last=bool(run.inputs.get("last_frame"))), sound_of(video, pipe)
    write_video(path, frames, params["fps"], sound.fit(len(frames) / params["fps"]) if sound else None)
    return path


def main() -> None:
    warn_of_unknown_settings()
    atexit.register(gc.unfreeze)  # or Triton's bindings end the log with a page of leak warnings
    gangrun.serve(load, render, model=MODEL, resume_shards="own", park=park, wake=wake)  # a step cache differs between ranks


if __name__ == "__main__":
    main()
