"""What a diffusers video pipeline does not say about itself. A pipeline that is not listed gets the defaults of Family."""

from typing import Any, NamedTuple

import torch


class Family(NamedTuple):
    cuda_dtypes: dict[str, torch.dtype] = {"default": torch.bfloat16}  # by component
    defaults: dict[str, Any] = {}  # params that replace the pipeline's defaults
    sequence_parallel: bool = False
    image_pipeline: str = ""  # the class that begins with an image, if it uses the same weights


WAN_DTYPES = {"vae": torch.float32, "image_encoder": torch.float32, "default": torch.bfloat16}
WAN = Family(WAN_DTYPES, sequence_parallel=True, defaults={
    "negative_prompt": "", "width": 1280, "height": 720, "num_frames": 81, "num_inference_steps": 40, "guidance_scale": 4.0,
})

# By the beginning of the pipeline's class name. The first match counts. The dtypes are those of diffusers' examples.
FAMILIES = {
    "WanPipeline": WAN,
    "WanImageToVideoPipeline": WAN,
    "Wan": Family(WAN_DTYPES),
    "SkyReelsV2DiffusionForcingPipeline": Family(WAN_DTYPES, image_pipeline="SkyReelsV2DiffusionForcingImageToVideoPipeline"),
    "SkyReelsV2": Family(WAN_DTYPES),
    "LTXPipeline": Family(image_pipeline="LTXImageToVideoPipeline"),
    "HunyuanVideo15": Family(),
    "Hunyuan": Family({"transformer": torch.bfloat16, "default": torch.float16}),
}


def family_of(class_name: str) -> Family:
    return next((family for prefix, family in FAMILIES.items() if class_name.startswith(prefix)), Family())
