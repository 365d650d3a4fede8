"""Each shipped configuration against the stand-in of its engine."""

import contextlib
import http.client
import json

from PIL import Image

from .keeper import wait_for


def test_engine_gets_the_lanes_weights_and_gpus(warm, engine):
    [start] = warm.recorded("starts")
    assert (start["model"], start["gpus"]) == ("/weights", 1 if engine == "comfyui" else 4)
    assert start["env"] == {"no_proxy": "internal,127.0.0.1,localhost", "LOCAL_RANK": None, "GANGD_RUNNER_SOCKET": None}


def test_shape_that_the_model_cannot_render(warm):
    assert warm.video(width=70, height=50, frames=16) == (70, 50, 16)


def test_repeated_request(warm):
    assert warm.video() == warm.video() == (64, 48, 9)


def test_fields_and_image_arrive(warm, engine, tmp_path):
    Image.new("RGB", (300, 100)).save(tmp_path / "image", "WEBP")
    prompt = '{port} "ein Boot" 船\n'
    warm.video({"inputs": {"image": str(tmp_path / "image")}}, prompt=prompt, seed=2**64 - 5, guidance_scale=2.5)
    got = warm.recorded("requests")[-1]
    assert (got["prompt"], got["image"]) == (prompt, [64, 48])
    assert int(got["seed"]) == (-5 if engine == "vllm-omni" else 2**64 - 5)
    assert float(got["cfg" if engine == "comfyui" else "guidance_scale"]) == 2.5


def test_refusals_keep_the_engine(warm):
    for order, params, reason in [
        ({}, {"prompt": "refuse my secret plan"}, "unsupported request"),
        ({}, {"output_path": "/etc"}, "would ignore output_path"),
        ({"inputs": {"last_frame": "x"}}, {}, "would ignore last_frame"),
        ({"world": 2}, {}, "load_together"),
    ]:
        error = warm.error(order, **params)
        assert (error["class"], error["retryable"], error.get("retire")) == ("bad_params", False, None)
        assert reason in error["message"] and "secret" not in error["message"]
    assert len(warm.survivors()) == 2


def test_cancel_at_once(warm):
    warm.start()
    warm.send("cancel")
    warm.assert_stopped_warm()


def test_cancel_during_the_submit(warm, engine):
    (warm.dir / "release").unlink(missing_ok=True)
    prompt = "late and endless" if engine in ("sglang", "comfyui") else "late"
    warm.start(prompt=prompt)
    wait_for(lambda: any(request["prompt"] == prompt for request in warm.recorded("requests")))
    warm.send("cancel")
    (warm.dir / "release").touch()
    warm.assert_stopped_warm()


def test_video_leaves_nothing(warm, engine):
    warm.video(prompt="my secret plan")
    [scratch] = warm.dir.glob("gangrun-engine-*/scratch")
    assert not [path for path in scratch.rglob("*") if path.is_file()]
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", warm.recorded("starts")[0]["port"])) as connection:
        connection.request("GET", "/history" if engine == "comfyui" else "/v1/videos")
        assert json.load(connection.getresponse()) in ({}, {"data": []})
    assert "loading the weights" in warm.log and "secret" not in warm.log
