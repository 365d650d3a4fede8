"""Tests with pretrained models, whose harmless labels are blocked."""

import server  # isort: skip (it turns telemetry off)

import asyncio
import base64
import functools
import io
import tempfile
import threading
import unittest
from pathlib import Path
from unittest import mock

import timm
import tomllib
import torch
import transformers
from aiohttp.test_utils import AioHTTPTestCase
from PIL import Image

import api
from settings import ModelSettings, Settings

IMAGES = ModelSettings(name="timm/resnet18.a1_in1k", input="image", categories={"fruit": ["strawberry"]})
TEXTS = ModelSettings(
    name="distilbert/distilbert-base-uncased-finetuned-sst-2-english", input="text", categories={"gloom": ["NEGATIVE"]}
)
HAPPY, SAD = "What a wonderful, sunny day. ", "The film was dull and far too long. "
RED, BLUE = (Image.new("RGB", (320, 180), colour) for colour in ("red", "blue"))
torch.set_num_threads(1)


@functools.cache
def pretrained():
    return [server.load(IMAGES), server.load(TEXTS)]


def tiny(model_class=transformers.ResNetForImageClassification, **options):
    """Loads a model from a folder, with a processor that crops."""
    torch.manual_seed(0)
    config = transformers.ResNetConfig(depths=[1], hidden_sizes=[16], id2label=dict(enumerate("abc")), **options)
    with tempfile.TemporaryDirectory() as folder:
        model_class(config).save_pretrained(folder)
        transformers.ConvNextImageProcessor(size={"shortest_edge": 224}).save_pretrained(folder)
        return server.load(ModelSettings(name=folder, input="image", categories={"a": ["a"], "b": ["b"], "ab": ["a", "b"]}))


def url(image, **options):
    data = io.BytesIO()
    image.save(data, "PNG", **options)
    return "data:image/png;base64," + base64.b64encode(data.getvalue()).decode()


def parts(*urls):
    return [{"type": "image_url", "image_url": {"url": u}} for u in urls]


class Models(unittest.TestCase):
    def test_shipped_settings_are_valid_and_a_misspelled_threshold_is_not(self):
        shipped = tomllib.loads(Path("models.toml").read_text())
        self.assertEqual(Settings.model_validate(shipped).thresholds["hate"], 0.5)
        self.assertRaisesRegex(ValueError, "haet", Settings.model_validate, shipped | {"thresholds": {"haet": 0.1}})

    def test_unknown_label_refuses_to_start(self):
        with self.assertRaisesRegex(SystemExit, "unknown label 'strawbery'.*strawberry"):
            server.load(IMAGES.model_copy(update={"categories": {"fruit": ["strawbery"]}}))

    def test_untrained_head_refuses_to_start(self):
        self.assertRaisesRegex(SystemExit, "not a trained classifier", tiny, transformers.ResNetModel)

    def test_scores_equal_those_of_the_transformers_pipeline(self):
        for classifier, value, label in zip(pretrained(), (url(RED), HAPPY), ("strawberry", "NEGATIVE"), strict=True):
            settings = classifier.settings
            pipeline = transformers.pipeline(f"{settings.input}-classification", settings.name, device="cpu")
            [want] = [r["score"] for r in pipeline(value, top_k=1000, function_to_apply="softmax") if r["label"] == label]
            [got] = classifier.classify([value, server.example(settings.input)])[0].values()
            self.assertAlmostEqual(got / want, 1, places=3)

    def test_exclusive_labels_add_up_and_independent_ones_do_not(self):
        for problem, combine in {"single_label_classification": sum, "multi_label_classification": max}.items():
            [scores] = tiny(problem_type=problem).classify([url(RED)])
            self.assertAlmostEqual(scores["ab"], combine([scores["a"], scores["b"]]), places=5)

    def test_edge_of_a_frame_is_seen(self):
        marked = RED.copy()
        marked.paste("white", (0, 0, 8, 180))
        for classifier in (pretrained()[0], tiny()):
            self.assertNotEqual(classifier.classify([url(RED)]), classifier.classify([url(marked)]))


class DefaultImageModel(unittest.TestCase):
    """Its weights cannot be assumed to be downloadable, so its architecture stands in, in timm's format for the Hub."""

    def load(self, labels=("NSFW", "SFW"), architecture="vit_tiny_patch16_384", **preprocessing):
        model = timm.create_model(architecture, num_classes=len(labels), pretrained_cfg_overlay=preprocessing)
        shipped = Settings.model_validate(tomllib.loads(Path("models.toml").read_text())).model[0]
        with tempfile.TemporaryDirectory() as folder:
            timm.models._hub.save_for_hf(model, folder, model_config={"label_names": list(labels)}, safe_serialization=True)
            return model.eval(), server.load(shipped.model_copy(update={"name": folder}))

    def test_score_equals_that_of_timm(self):
        model, classifier = self.load()
        image = Image.radial_gradient("L").resize((384, 384)).convert("RGB")
        transform = timm.data.create_transform(**timm.data.resolve_model_data_config(model))
        want = model(transform(image)[None]).softmax(1)[0, 0].item()
        [scores] = classifier.classify([url(image)])
        self.assertAlmostEqual(scores["sexual"], want, places=5)

    def test_other_labels_refuse_to_start(self):
        for labels in (("SFW", "NSFW"), ("NSFW", "SFW", "suggestive")):
            self.assertRaisesRegex(SystemExit, "its labels should be .*expect.labels", self.load, labels)

    def test_other_preprocessing_refuses_to_start(self):
        for name, changed in {
            "mean": {"mean": (0.485, 0.456, 0.406)},
            "std": {"std": (0.229, 0.224, 0.225)},
            "size": {"architecture": "vit_tiny_patch16_224"},
        }.items():
            self.assertRaisesRegex(SystemExit, f"its {name} should be .*expect.{name}", self.load, **changed)


class Requests(AioHTTPTestCase):
    async def get_application(self):
        return await api.application(pretrained(), {"fruit": 0.5, "gloom": 0.5}, "secret")

    async def post(self, value, status=200, token="secret"):
        response = await self.client.post("/v1/moderations", json={"input": value}, headers={"Authorization": f"Bearer {token}"})
        self.assertEqual(response.status, status, await response.text())
        return (await response.json())["results"] if status == 200 else None

    async def test_each_string_has_a_result_and_is_classified_whole(self):
        results = await self.post([HAPPY, HAPPY * 80 + SAD * 14, SAD])
        self.assertEqual([r["flagged"] for r in results], [False, True, True])
        self.assertEqual(results[2]["categories"], {"fruit": False, "gloom": True})

    async def test_parts_share_a_result_with_the_highest_score(self):
        alone = [(await self.post(parts(url(image))))[0]["category_scores"]["fruit"] for image in (RED, BLUE)]
        for order in ((RED, BLUE), (BLUE, RED)):
            [result] = await self.post(parts(*map(url, order)))
            self.assertAlmostEqual(result["category_scores"]["fruit"], max(alone))

    async def test_applied_input_types(self):
        frame = parts(url(RED))
        both = [*frame, {"type": "text", "text": HAPPY}]
        for value, fruit, gloom in ((HAPPY, [], ["text"]), (frame, ["image"], []), (both, ["image"], ["text"])):
            [result] = await self.post(value)
            self.assertEqual(result["category_applied_input_types"], {"fruit": fruit, "gloom": gloom})

    async def test_invalid_requests(self):
        huge, animated = url(Image.new("1", (5000, 5000))), url(RED, save_all=True, append_images=[BLUE])
        images = [parts(u) for u in (str(self.server.make_url("/health")), url(RED)[:222], huge, animated)]
        for value in (None, [], ["a"] * 65, "a" * (api.MAX_CHARACTERS + 1), [{"type": "audio"}], *images):
            await self.post(value, 400)
        await self.post("a" * api.MAX_BODY_BYTES, 413)
        await self.post(HAPPY, 401, token="wrong")

    async def test_nan_fails_the_request_and_not_the_server(self):
        with mock.patch.object(pretrained()[1], "_logits", return_value=[torch.full((1, 2), torch.nan)]):
            await self.post(HAPPY, 500)
        await self.post(HAPPY)

    async def test_waiting_requests_are_bounded_and_batched_and_fail_separately(self):
        sizes, proceed, queued = [], threading.Event(), asyncio.Semaphore(0)
        classify, submit = pretrained()[0].classify, api.Batcher.submit
        self.addCleanup(proceed.set)

        def held(inputs):
            sizes.append(len(inputs))
            proceed.wait()
            return classify(inputs)

        self.enterContext(mock.patch.object(pretrained()[0], "classify", held))
        self.enterContext(mock.patch.object(api.Batcher, "submit", lambda *args: queued.release() or submit(*args)))
        self.enterContext(mock.patch.object(api, "QUEUE_BYTES", 3 * api.MIN_REQUEST_BYTES))
        requests = []
        for image, status in ((url(RED), 200), ("data:image/png;base64,AAAA", 400), (url(BLUE), 200)):
            requests.append(asyncio.create_task(self.post(parts(image), status)))
            await asyncio.wait_for(queued.acquire(), 60)
        await self.post(HAPPY, 429)
        self.assertTrue((await self.client.get("/health")).ok)
        proceed.set()
        await asyncio.gather(*requests)
        self.assertEqual(sizes, [1, 2])
        await self.post(HAPPY)
