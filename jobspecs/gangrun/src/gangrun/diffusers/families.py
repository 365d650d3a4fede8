"""What a diffusers video pipeline does not say about itself. A pipeline that is not listed gets the defaults of Family."""

from typing import Any, NamedTuple

import torch


class Family(NamedTuple):
    cuda_dtypes: dict[str, torch.dtype] = {"default": torch.bfloat16}  # by component
    defaults: dict[str, Any] = {}  # params that replace the pipeline's defaults
    sequence_parallel: bool = False
    image_pipeline: str = ""  # the class that begins with an image, if it uses the same weights
    image_config: str = ""  # if set, image_pipeline applies only to models with this flag in model_index.json
    step_caches: tuple[str, ...] = ()  # none for pipelines with chunks, because diffusers carries the cache into the next one


CACHES = ("first_block", "mag", "taylorseer")
HUNYUAN = Family({"transformer": torch.bfloat16, "default": torch.float16})
WAN_DTYPES = {"vae": torch.float32, "image_encoder": torch.float32, "default": torch.bfloat16}
WAN = Family(WAN_DTYPES, sequence_parallel=True, step_caches=CACHES, defaults={
    "negative_prompt": "", "width": 1280, "height": 720, "num_frames": 81, "num_inference_steps": 40, "guidance_scale": 4.0,
})

# By the beginning of the pipeline's class name. The first match counts. The dtypes are those of diffusers' examples.
FAMILIES = {
    "WanPipeline": WAN._replace(image_pipeline="WanImageToVideoPipeline", image_config="expand_timesteps"),  # Wan 2.2 TI2V
    "WanImageToVideoPipeline": WAN,
    "Wan": Family(WAN_DTYPES),
    "SkyReelsV2DiffusionForcingPipeline": Family(WAN_DTYPES, image_pipeline="SkyReelsV2DiffusionForcingImageToVideoPipeline"),
    "SkyReelsV2": Family(WAN_DTYPES),
    "ChronoEdit": Family(WAN_DTYPES),
    "LTXPipeline": Family(image_pipeline="LTXImageToVideoPipeline", step_caches=CACHES),
    "LTXImageToVideoPipeline": Family(step_caches=CACHES),
    "LTXConditionPipeline": Family(step_caches=CACHES),
    "LTX2Pipeline": Family(image_pipeline="LTX2ImageToVideoPipeline", step_caches=("taylorseer",)),
    "LTX2ImageToVideoPipeline": Family(step_caches=("taylorseer",)),
    "CogVideoX": Family(step_caches=CACHES),
    "HunyuanVideoPipeline": HUNYUAN._replace(step_caches=CACHES),
    "Hunyuan": HUNYUAN,
}


def family_of(class_name: str) -> Family:
    return next((family for prefix, family in FAMILIES.items() if class_name.startswith(prefix)), Family())
