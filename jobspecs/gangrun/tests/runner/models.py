"""Tiny pipelines of the families that tiny_model.py does not build."""

from typing import Any

import diffusers
import transformers

from gangrun.diffusers import tiny_model

IMAGE_TOKENS = 5  # of the image encoder: four patches and the class
IMAGE_ATTENTION = {"image_dim": 8, "added_kv_proj_dim": 48}


def image_components() -> dict[str, Any]:
    vision = transformers.CLIPVisionConfig(
        hidden_size=8, intermediate_size=8, num_hidden_layers=2, num_attention_heads=1, image_size=16, patch_size=8)
    return {
        "image_encoder": transformers.CLIPVisionModel(vision),
        "image_processor": transformers.CLIPImageProcessor(size=16, crop_size=16),
    }


def wan21_from_image(**config: Any) -> diffusers.DiffusionPipeline:
    """Returns a pipeline with one transformer and an image encoder, like Wan 2.1 I2V."""
    wan22 = tiny_model.wan(image_to_video=True)
    transformer = diffusers.WanTransformer3DModel.from_config(wan22.transformer.config, **IMAGE_ATTENTION, **config)
    return tiny_model.wan(
        image_to_video=True, transformer=transformer, transformer_2=None, boundary_ratio=None, **image_components())


def wan21_from_two_images() -> diffusers.DiffusionPipeline:
    """Returns a pipeline like Wan 2.1 FLF2V."""
    return wan21_from_image(pos_embed_seq_len=2 * IMAGE_TOKENS)


def chronoedit() -> diffusers.DiffusionPipeline:
    wan = tiny_model.wan(image_to_video=True)
    transformer = diffusers.ChronoEditTransformer3DModel.from_config(dict(wan.transformer.config), **IMAGE_ATTENTION)
    return diffusers.ChronoEditPipeline(
        **tiny_model.text_components(), **image_components(), vae=wan.vae, scheduler=wan.scheduler, transformer=transformer)


def cogvideox_from_image() -> diffusers.DiffusionPipeline:
    from_text = tiny_model.cogvideox()
    transformer = diffusers.CogVideoXTransformer3DModel.from_config(from_text.transformer.config, in_channels=32)
    return diffusers.CogVideoXImageToVideoPipeline(**from_text.components | {"transformer": transformer})


def undistilled_hunyuan() -> diffusers.DiffusionPipeline:
    """Returns a pipeline whose transformer has no input for guidance_scale."""
    distilled = tiny_model.hunyuan()
    config = dict(distilled.transformer.config) | {"guidance_embeds": False, "_use_default_values": []}
    transformer = diffusers.HunyuanVideoTransformer3DModel.from_config(config)
    return diffusers.HunyuanVideoPipeline(**distilled.components | {"transformer": transformer})


def mochi() -> diffusers.DiffusionPipeline:
    return diffusers.MochiPipeline(
        **tiny_model.text_components(), scheduler=diffusers.FlowMatchEulerDiscreteScheduler(invert_sigmas=True),
        vae=diffusers.AutoencoderKLMochi(
            encoder_block_out_channels=[32] * 4, decoder_block_out_channels=[32] * 4, layers_per_block=[1] * 5),
        transformer=diffusers.MochiTransformer3DModel(
            num_layers=1, num_attention_heads=2, attention_head_dim=8, pooled_projection_dim=16, time_embed_dim=4,
            text_embed_dim=tiny_model.TEXT_CHANNELS),
    )
