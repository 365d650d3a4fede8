"""Renders colour bars. The prompt "traffic light" adds one for half a second."""

import os
import subprocess
import time

from PIL import Image, ImageDraw

import gangrun


def traffic_light():
    image = Image.new("RGB", (224, 224), "skyblue")
    draw = ImageDraw.Draw(image)
    draw.rectangle((107, 190, 117, 224), "black")
    draw.rounded_rectangle((78, 15, 146, 195), 12, "black")
    for i, colour in enumerate(["red", "orange", "lime"]):
        draw.circle((112, 50 + 55 * i), 22, colour)
    return image


def render(_, run):
    p = run.params
    while os.path.exists(os.environ["HOLD_FILE"]):
        time.sleep(0.05)
    graph = f"smptebars=s={p['width']}x{p['height']}:r={p['fps']},scroll=h=0.002"
    if p["prompt"] == "traffic light":
        scene = os.path.join(run.output_dir, "scene.png")
        traffic_light().resize((p["width"], p["height"])).save(scene)
        graph += f"[bars]; movie={scene}[scene]; [bars][scene]overlay=enable='between(t,11.09,11.59)'"
    path = os.path.join(run.output_dir, "video.mp4")
    options = ["-frames:v", str(p["frames"]), "-pix_fmt", "yuv420p", "-preset", "ultrafast"]
    subprocess.run(["ffmpeg", "-nostdin", "-v", "error", "-filter_complex", graph, *options, path], check=True)
    return path


gangrun.serve(lambda: None, render)
