"""Stand-ins for the /v1/videos servers, after the versions in presets.py. Usage: videos.py ENGINE [the engine's arguments]."""

import asyncio
import json
import os
import sys
import uuid
from pathlib import Path

import gpu
import nodes
from aiohttp import web


class Server:
    """What they share: unknown fields are dropped, and DELETE forgets a job while the work goes on."""

    known = {"prompt", "negative_prompt", "size", "fps", "num_frames", "seed", "num_inference_steps", "guidance_scale",
             "guidance_scale_2", "true_cfg_scale"}

    def serve(self, port, output, model, gpus, *routes, **options):
        self.jobs, self.tasks, self.output = {}, [], Path(output)
        gpu.serve([
            web.get("/health", gpu.health), web.post("/v1/videos", self.create), web.get("/v1/videos", self.list),
            web.get("/v1/videos/{id}", self.status), web.delete("/v1/videos/{id}", self.delete),
            web.get("/v1/videos/{id}/content", self.content), *routes,
        ], port, model=model, gpus=int(gpus), **options)

    async def parse(self, request):
        return dict(await request.post()) if request.content_type == "multipart/form-data" else await request.json()

    def validate(self, fields):
        if "refuse" in fields["prompt"] or int(fields["seed"]) < 0:
            raise web.HTTPBadRequest(text=json.dumps({"detail": f"unsupported request {fields['prompt']!r}"}))

    async def create(self, request):
        given = await self.parse(request)
        fields, image = {name: value for name, value in given.items() if name in self.known}, given.get("input_reference")
        image = getattr(image, "file", image)
        await gpu.receive(fields["prompt"], fields, image)
        self.validate(fields)
        negative_prompt = fields.pop("negative_prompt", "")
        fields["state"] = gpu.conditioning(fields, negative_prompt, fields.get("guidance_scale", 5), image)
        job = {"id": uuid.uuid4().hex, "status": "queued", "progress": 0, "error": None}
        self.jobs[job["id"]] = job
        self.tasks.append(asyncio.create_task(self.run(job, fields)))
        return web.json_response(job)

    async def run(self, job, fields, **hooks):
        numbers = *fields["size"].split("x"), fields["num_frames"], fields["fps"], fields["num_inference_steps"]
        try:
            await gpu.render(fields["prompt"], fields["state"], self.output / f"{job['id']}.mp4", *map(int, numbers), **hooks)
            job.update(status="completed", progress=100)
        except Exception as e:
            job.update(status="failed", error={"message": str(e)})

    def find(self, request):
        if request.match_info["id"] not in self.jobs:
            raise web.HTTPNotFound(text='{"detail": "Video not found"}')
        return self.jobs[request.match_info["id"]]

    async def list(self, _):
        return web.json_response({"data": [*self.jobs.values()]})

    async def status(self, request):
        return web.json_response(self.find(request))

    async def delete(self, request):
        return web.json_response(self.jobs.pop(self.find(request)["id"]) | {"status": "deleted"})

    async def content(self, request):
        return web.FileResponse(self.output / f"{self.find(request)['id']}.mp4")


class SGLang(Server):
    """A deleted job ends after its step. list_loras waits in the scheduler's queue, and fails for some pipelines."""

    known = Server.known - {"guidance_scale_2", "true_cfg_scale"} | {"enable_teacache"}  # with Wan 2.1

    def main(self):
        port, output, model, gpus = map(gpu.flag, ("--port", "--output-path", "--model-path", "--num-gpus"))
        self.nodes = nodes.Nodes(int(gpus))
        if self.nodes.rank > 0:
            gpu.start(port, model=model, gpus=int(gpus), node=self.nodes.rank)
            self.nodes.work()
        else:
            self.serve(port, output, model, gpus, web.get("/v1/list_loras", self.list_loras), before=self.nodes.gather, node=0)

    async def run(self, job, fields):
        def on_step(step):
            job.update(status="in_progress", progress=min(99, 100 * step // int(fields["num_inference_steps"])))

        await asyncio.sleep(0.05)  # on its way to the scheduler
        await super().run(job, fields, on_step=on_step, aborted=lambda: job["id"] not in self.jobs,
                          collective=self.nodes.collective)
        if job["error"]:
            job["error"] = {"message": "Video generation failed"}

    async def list_loras(self, _):
        async with gpu.QUEUE:
            return web.json_response({"detail": "Lora is not enabled"}, status=500)


class OldSGLang(SGLang):
    """A job is "queued" until it ends, and DELETE does not stop it."""

    run = Server.run


class VllmOmni(Server):
    """Reads only forms, has signed seeds, and reports a failed job with its error's HTTP status."""

    known = Server.known | {"flow_shift", "boundary_ratio", "generate_sound"}

    def main(self):
        assert sys.argv[2] == "serve" and "--omni" in sys.argv
        self.serve(gpu.flag("--port"), os.environ["VLLM_OMNI_SERVER_STORAGE__PATH"], sys.argv[3], gpu.flag("--num-gpus"))

    async def parse(self, request):
        return dict(await request.post())

    def validate(self, fields):
        if int(fields["seed"]) >= 2**63 or int(fields["num_inference_steps"]) > 200:
            raise web.HTTPUnprocessableEntity(text=json.dumps({"detail": [{"loc": ["body"], "msg": "too large"}]}))

    async def run(self, job, fields):
        if "refuse" in fields["prompt"]:
            job.update(status="failed", error={"code": 400, "message": "unsupported request"})
        else:
            await super().run(job, fields, on_step=lambda _: job.update(status="in_progress"))

    async def status(self, request):
        job = self.find(request)
        return web.json_response(job, status=job["error"].get("code", 500) if job["error"] else 200)


class FastVideo(Server):
    """Is configured by a file, and drops some fields of a form. In JSON, the image is a path."""

    known = Server.known | {"enable_teacache"}

    def main(self):
        config = json.loads(Path(gpu.flag("--config")).read_text())
        server, generator = config["server"], config["generator"]
        self.serve(server["port"], server["output_dir"], generator["model_path"], generator["engine"]["num_gpus"])

    async def parse(self, request):
        dropped = ("guidance_scale_2", "true_cfg_scale") if request.content_type == "multipart/form-data" else ()
        return {name: value for name, value in (await super().parse(request)).items() if name not in dropped}


{"sglang": SGLang, "old-sglang": OldSGLang, "vllm-omni": VllmOmni, "fastvideo": FastVideo}[sys.argv[1]]().main()
