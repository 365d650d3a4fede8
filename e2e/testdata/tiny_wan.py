"""Saves a Wan pipeline with tiny random weights, and one token for each letter. Usage: tiny_wan.py DIRECTORY."""

import sys

import diffusers
import torch
import transformers

torch.manual_seed(0)
tokens = ["<pad>", "</s>", "<unk>", *"▁abcdefghijklmnopqrstuvwxyz"]
encoder = transformers.UMT5EncoderModel(
    transformers.UMT5Config(vocab_size=32, d_model=32, d_kv=8, d_ff=32, num_layers=1, num_heads=8))
encoder.config.tie_word_embeddings = False
pipeline = diffusers.WanPipeline(
    tokenizer=transformers.T5Tokenizer(vocab=[(token, -1.0) for token in tokens], extra_ids=0),
    text_encoder=encoder,
    transformer=diffusers.WanTransformer3DModel(
        num_attention_heads=8, attention_head_dim=16, text_dim=32, freq_dim=16, ffn_dim=32, num_layers=2),
    vae=diffusers.AutoencoderKLWan(base_dim=4, dim_mult=[1, 1, 1, 1], num_res_blocks=1),
    scheduler=diffusers.UniPCMultistepScheduler(prediction_type="flow_prediction", use_flow_sigmas=True, flow_shift=3.0),
)
pipeline.save_pretrained(sys.argv[1])
