"""Models as they are published. One test downloads google-t5/t5-small from Hugging Face."""

import json
import os
from unittest import mock

import huggingface_hub
import numpy
import sentencepiece

import gangrun
from gangrun.diffusers import pipelines, tiny_model

from .harness import RunnerTest, load


class PublishedTest(RunnerTest):
    def test_real_t5_with_only_a_sentencepiece_file(self):
        with mock.patch.object(huggingface_hub.constants, "HF_HUB_OFFLINE", False):
            tiny_model.save("ltx", str(self.dir / "t5"), t5="google-t5/t5-small")
            with self.assertRaisesRegex(gangrun.Error, "cannot download"):
                pipelines.locate("google-t5/t5-small")  # it has no model_index.json
        self.assertCountEqual(os.listdir(self.dir / "t5/tokenizer"), ["spiece.model", "tokenizer_config.json"])
        model, prompt = load(self.dir / "t5"), "A white boat near the café"
        reference = sentencepiece.SentencePieceProcessor(str(self.dir / "t5/tokenizer/spiece.model"))
        self.assertEqual(model.pipe.tokenizer(prompt).input_ids, reference.encode(prompt, add_eos=True))
        self.assertFalse(numpy.array_equal(self.frames(model, prompt=prompt), self.frames(model)))

        story = "A white boat drifts past the old lighthouse at dawn. " * 14
        for text, notices in (
            (prompt, []),
            (story, [f"The model read only the first 127 of the prompt's {len(reference.encode(story))} tokens."]),
            ("黎明时分的白色小船", ["The prompt consists mostly of characters that the model cannot read."]),
        ):
            self.frames(model, prompt=text)
            self.assertEqual([warning["message"] for warning in self.sent("warning")], notices)

    def test_unsupported_pipeline_is_refused_by_its_index_alone(self):
        index = self.dir / "model_index.json"
        for name, message in (("HunyuanVideo15Pipeline", "callback_on_step_end"), ("FluxPipeline", "num_frames"),
                              ("FuturePipeline", "has no pipeline")):
            index.write_text(json.dumps({"_class_name": name}))
            with self.assertRaisesRegex(gangrun.Error, message):
                load(self.dir)
            with mock.patch.object(pipelines, "hf_hub_download", return_value=index):
                with mock.patch.object(pipelines, "DiffusionPipeline") as hub, self.assertRaisesRegex(gangrun.Error, message):
                    pipelines.locate("owner/model")
            hub.download.assert_not_called()
