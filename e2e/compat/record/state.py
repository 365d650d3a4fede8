"""Creates one of everything that a release stores, and records its responses and results."""

import base64
import hashlib
import json
import re
import sys
import time
from typing import Any

import final_checkpoints
from image import served_image
from release import ADDRESS, YEAR_2100_MS, Headers, Object, Release, id_of, read_tree, wait
from spool import record_spools
from unfenced import create_unfenced
from unfinished_log import record_unfinished_log

# The names hash to the same user ID, so only its stored record gives the second tenant its own again.
COLLIDING_TENANTS = ("team-14898", "team-29304")

PRODUCE = """
echo "part $GANGD_ARRAY_INDEX of rank $RANK"; sleep 0.1; echo "a warning, in UTF-8: é" >&2
mkdir -p "$GANGD_OUTPUT_DIR/nested"
echo "part $GANGD_ARRAY_INDEX" >"$GANGD_OUTPUT_DIR/nested/part.txt"
cat "$GANGD_MODEL_DIR/weights/shard.bin" >"$GANGD_OUTPUT_DIR/weights.txt"
"""
MERGE = 'cp -RL "$GANGD_INPUT_DIR/." conf "$GANGD_OUTPUT_DIR"'
FAIL = r"""
echo "loss 0.9" >"$GANGD_OUTPUT_DIR/metrics.txt"
printf 'Traceback (most recent call last):\n  File "train.py", line 1\nValueError: no data\n' >&2; exit 3
"""
# Member 0 ends the gang, once the other member has written its file.
HEAD = """
echo "rank $RANK of $WORLD_SIZE" >"$GANGD_OUTPUT_DIR/rank-$RANK"
[ "$RANK" = 0 ] || exec sleep 3600
sleep 2
"""
PROJECT_GANG = """
gang "project" {
  template = "jobspec"
  tenant   = "acme"
  gpus     = 1
  project  = "project"
  command  = "/bin/cp"
  args     = ["rate", "result"]
}
"""
FINISH = 'echo "trained" >"$GANGD_CHECKPOINT_DIR/model.bin"'
LAUNCH = 'echo "$1 on $GANGD_GPUS GPUs, $(printenv LOCAL_RANK || echo no local rank)" >"$GANGD_OUTPUT_DIR/report"'
IDENTIFY = 'echo "$(id -u):$(id -g) $TOKEN" >"$GANGD_OUTPUT_DIR/user"'
# It ends only after a resume, with the restored checkpoint as its output. Its saves share the files in model.
TRAIN = r"""
cd "$GANGD_CHECKPOINT_DIR"
if [ -e "optimizer_$RANK.bin" ]; then
  [ model/layer.bin -ef model/tied.bin ]
  [ "$RANK" != 0 ] || [ -d empty ]
  { find latest model -printf '%p %y %m %l\n'; stat -c %Y model/layer.bin; } | LC_ALL=C sort >"$GANGD_OUTPUT_DIR/tree-$RANK"
  exec cp -RL . "$GANGD_OUTPUT_DIR/rank-$RANK"
fi
if [ "$RANK" = 0 ]; then
  mkdir model empty; echo "saved by $GANGD_GANG_ID" >model/layer.bin; chmod 750 model/layer.bin
  touch -d @1700000000 model/layer.bin; ln model/layer.bin model/tied.bin; ln -s model/layer.bin latest
fi
trap 'saves=$((saves + 1)); echo "save $saves of rank $RANK" >"optimizer_$RANK.bin"' USR1
while :; do sleep 0.1 || true; done
"""
# Each save is a numbered folder that ends with a marker. It ends after a resume, like TRAIN.
TRAIN_WITH_MARKER = r"""
cd "$GANGD_CHECKPOINT_DIR"
[ "$GANGD_ATTEMPT" = 1 ] || exec cp -R . "$GANGD_OUTPUT_DIR"
trap 'n=$((n + 1)); mkdir "step-$n"; echo "save $n" >"step-$n/model.bin"; echo "$n" >"step-$n/done"' USR1
while :; do sleep 0.1 || true; done
"""


def ddim(name: str, gpus: int = 1, **params: Any) -> Object:
    usual = {"prompt": "a red ball", "seed": 5, "steps": 30, "frames": min(gpus, 4), "clips": 2, "width": 64, "height": 64}
    return {"name": name, "template": "ddim", "tenant": "acme", "gpus": gpus, "checkpoint": {}, "params": usual | params}


def script(name: str, text: str, **attributes: Any) -> Object:
    return {"name": name, "template": "script", "tenant": "acme", "gpus": 1, "args": ["-ec", text]} | attributes


def as_tenant(name: str, text: str, **attributes: Any) -> Object:
    return script(name, text, template="jobspec", command="/bin/sh", **attributes)


def archived_specs() -> list[Object]:
    billed = {"tenant": "billed", "model": "toy"}
    return [
        script("archived", PRODUCE + FINISH, tier="background", labels={"project": "search"}, **billed),
        script("archived-array", PRODUCE, array="1,3", **billed),
    ]


def bearer(token: Object) -> Headers:
    return {"Authorization": "Bearer " + token["secret"]}


class Workload:
    """The gangs, videos and models of the fixtures. They are named by their API paths."""

    def __init__(self, release: Release) -> None:
        self.release = release
        self.call, self.exchange, self.reach = release.call, release.exchange, release.reach
        self.tenant = bearer(self.call("POST /v1/tokens", {"role": "tenant", "tenant": "acme"}))
        self.viewer = bearer(self.call("POST /v1/tokens", {"role": "viewer", "name": "dashboard"}))
        self.billed = bearer(self.call("POST /v1/tokens", {"role": "tenant", "tenant": "billed", "name": "ci"}))
        self.scoped = [
            bearer(self.call("POST /v1/tokens", {"role": "tenant", "tenant": "acme", "scope": scope}))
            for scope in ("gangs", "videos")
        ]
        revoked = self.call("POST /v1/tokens", {"role": "operator"})
        self.call(f"DELETE /v1/tokens/{revoked['id']}")
        self.revoked = bearer(revoked)
        self.keyed = self.tenant | {"Idempotency-Key": "order-1"}
        self.ended: dict[str, str] = {}
        self.arrays: list[str] = []
        self.videos: list[str] = []
        self.live: list[str] = []
        self.lost_writer = ""
        self.paused = ""
        self.deleted_video = ""
        self.versions: dict[str, dict[str, str]] = {}
        self.images: list[str] = []

    def submit_all(self, specs: list[Object], headers: Headers | None = None) -> list[str]:
        return [f"/v1/gangs/{gang['id']}" for gang in self.call("POST /v1/gangs", specs, headers)["gangs"]]

    def submit(self, spec: Object, headers: Headers | None = None) -> str:
        return self.submit_all([spec], headers)[0]

    def array_of(self, element: str) -> str:
        return f"/v1/arrays/{self.call('GET ' + element)['array']['id']}"

    def video(self, headers: Headers, **fields: Any) -> str:
        request = {"prompt": "a red ball", "metadata": {"order": "1"}} | fields
        return f"/v1/videos/{self.call('POST /v1/videos', request, headers)['id']}"

    def push(self, content: str) -> str:
        """Pushes a version of the model toy and downloads it to the node. All versions share one file."""
        source = self.release.data / "model"
        (source / "weights").mkdir(parents=True, exist_ok=True)
        (source / "config.json").write_text('{"layers": 1}\n')
        (source / "weights/shard.bin").write_text(content)
        self.release.run("gangd", "model", "push", "toy", str(source))
        digest: str = self.call("GET /v1/registry/models/toy")["versions"][-1]["digest"]
        self.release.run("gangd", "model", "prefetch", "toy@" + digest)
        self.versions[digest] = {name: hashlib.sha256(text.encode()).hexdigest() for name, text in read_tree(source).items()}
        return digest

    def create(self) -> None:
        self.lost_writer = create_unfenced(self.release)
        self.create_detached()
        self.deliver_pool_node()
        self.require_checks()
        self.push("first weights\n")
        self.create_archived()
        self.release.run("gangd", "model", "promote", "toy@" + self.push("second weights\n"))
        self.create_ended()
        self.create_retained()
        self.ended |= final_checkpoints.create_final_checkpoints(self.release)
        self.create_paused()
        self.create_tenant_gangs()
        self.ended |= record_spools(self.release)
        record_unfinished_log(self.release)
        self.create_videos()
        self.create_quarantine()
        self.postpone_expiry()
        self.create_live()
        cached = self.versions | {digest: {} for digest in self.images}
        self.release.write("weights.json", json.dumps(cached, indent=1) + "\n")

    def dispatch(self, word: str) -> tuple[str, str]:
        """Returns a new handle's job, and its gang, which is held."""
        job = self.release.run("nomad", "job", "dispatch", "-namespace=gangs", "-detach", "-meta", "word=" + word, "handle")
        request = "GET /v1/gangs?label=nomad/job=" + job.split()[4]
        wait("the handle's gang", lambda: self.call(request)["gangs"])
        path = "/v1/gangs/" + self.call(request)["gangs"][0]["id"]
        self.call(f"POST {path}/hold")
        return job.split()[4], path

    def create_detached(self) -> None:
        """Leaves a detached gang: its job dies in a forced drain, and is purged as by Nomad's garbage collection."""
        self.release.await_node()
        node, now = self.release.node()["id"], int(time.time() * 1000)
        self.call("PUT /v1/maintenance/handles", {"from_ms": now, "until_ms": now + 3_600_000})
        self.release.run("nomad", "job", "run", str(self.release.out / "config/handle.nomad.hcl"))
        job, path = self.dispatch("detached")
        self.release.run("nomad", "node", "drain", "-enable", "-force", "-detach", node)
        wait("a detached gang", lambda: self.release.keys("detached/"))
        self.release.run("nomad", "job", "stop", "-namespace=gangs", "-purge", "-detach", job)
        self.release.run("nomad", "node", "drain", "-disable", node)
        self.call("DELETE /v1/maintenance/handles")
        self.live.append(path)

    def require_checks(self) -> None:
        self.release.agent("stop", "gangd-0")
        config = self.release.data / "gangd-0/agent.hcl"
        config.write_text(config.read_text() + (self.release.out / "checks.hcl").read_text())
        self.release.agent("start", "gangd-0")
        self.release.await_node()
        wait("a passed check", lambda: self.call("GET /v1/gangs?template=check&state=succeeded")["gangs"])

    def deliver_pool_node(self) -> None:
        """Replaces the node by one of the pool that has ordered it, which gives a learned boot time and a price."""
        self.release.await_node()
        old = self.release.node()["id"]
        self.release.agent("stop", "client-0")
        self.release.purge_node(old)
        config = self.release.data / "client-0/agent.hcl"
        text = config.read_text().replace("client {", 'client {\n  node_class = "h100"', 1)
        config.write_text(text.replace("    advertise_addr =", '    imex_channels = ["other=1"]\n    advertise_addr =', 1))
        self.release.agent("start", "client-0")
        wait("a learned boot time", lambda: self.call("GET /v1/pools")["pools"][0]["boot_ms"] != 1000)
        self.release.await_node()

    def create_archived(self) -> None:
        """Consul keeps the last 1,000 ended gangs. The filler gangs that push others out are not exported."""
        # The agent itself refuses the deliveries, so that they stay pending.
        self.call("POST /v1/webhooks", {"url": ADDRESS + "/receiver", "events": ["gang.ended", "array.ended"]}, self.billed)
        paths = self.submit_all(archived_specs(), self.billed | {"Idempotency-Key": "order-2"})
        for path in paths:
            self.ended[id_of(path)[:-9]] = self.reach(path, "succeeded")
        self.arrays.append(self.array_of(paths[1]))
        wait("closed lanes", lambda: not self.release.keys("lanes/"))  # an open one delays archiving by a minute
        now = int(time.time() * 1000)
        self.call("PUT /v1/maintenance/filler", {"from_ms": now, "until_ms": now + 3_600_000})
        self.call(f"POST {self.array_of(self.submit(script('filler', 'true', array='0-1023%1')))}/cancel")
        self.call("DELETE /v1/maintenance/filler")
        wait("the archive", lambda: "archived" not in self.release.keys("gangs/"))

    def create_ended(self) -> None:
        self.ended["succeeded"] = self.reach(self.submit(ddim("succeeded", 3), self.keyed), "succeeded")
        self.ended["noticed"] = self.reach(self.submit(ddim("noticed", prompt="unknown words", steps=2)), "succeeded")
        self.ended["failed"] = self.reach(self.submit(script("failed", FAIL, infra_retries=0)), "failed")
        paths = self.submit_all(
            [script("draft", PRODUCE, array="0-1", model="toy"), script("report", "true", after_any=["draft"], gpus=2)]
        )
        for path in paths:
            self.ended[id_of(path)[:-9]] = self.reach(path, "succeeded")
        self.arrays.append(self.array_of(paths[0]))

    def create_retained(self) -> None:
        for layout in ("auto", "merged"):
            checkpoint = {"every": "1s", "retain": "720h", "layout": layout}
            path = self.submit(script("retained-" + layout, TRAIN, gpus=2, checkpoint=checkpoint))
            wait("two directory checkpoints", lambda path=path: len(self.call("GET " + path).get("saved", [])) == 2)
            self.call(f"POST {path}/cancel")
            self.ended["retained-" + layout] = self.reach(path, "cancelled")

    def create_paused(self) -> None:
        self.paused = self.submit(script("paused", TRAIN_WITH_MARKER, checkpoint={"every": "1s", "marker": "done"}))
        wait("a marked save", lambda: self.call("GET " + self.paused).get("saved"))
        self.release.run("gangd", "pause", id_of(self.paused))
        self.live.append(self.paused)

    def create_tenant_gangs(self) -> None:
        """Assigns user IDs, and imports a tenant's image. Its registry is gone afterwards."""
        for tenant in COLLIDING_TENANTS:
            self.ended[tenant] = self.reach(self.submit(as_tenant("user", IDENTIFY, tenant=tenant)), "succeeded")
        with served_image() as image:
            self.release.run("gangd", "submit", "-var", "image=" + image, str(self.release.out / "config/container.nomad.hcl"))
        self.ended["container"] = "/v1/gangs/" + self.call("GET /v1/gangs?name=container")["gangs"][0]["id"]
        pins = self.call("GET " + self.ended["container"])["spec"]["pins"]
        self.images = [pin["digest"] for pin in pins]

    def create_videos(self) -> None:
        # The receiver is the agent itself, which refuses deliveries, so that they stay pending.
        self.call("POST /v1/webhooks", {"url": ADDRESS + "/receiver"}, self.tenant)
        self.videos.append(self.reach(self.video(self.tenant), "succeeded"))
        self.deleted_video = self.reach(self.video(self.tenant), "succeeded")  # once it is archived
        self.videos.append(self.reach(self.video(self.keyed, clips=3), "succeeded"))

    def postpone_expiry(self) -> None:
        """Moves to 2100 what no setting can keep: retained checkpoints, itemized usage, a tenant's image and a failed check.

        The restarted agent reads the changed records, so its responses agree with them. It also starts a new recording.
        """
        wait("idle GPUs", lambda: not self.release.keys("lanes/"))
        self.release.agent("stop", "gangd-0")
        final_checkpoints.postpone_final_index(self.release)
        expiring = {"gangs/": "retained_until_ms", "checks/gpus/": "since_ms|retry_at_ms", "models/tenant-image": "pushed_ms"}
        for pair in json.loads(self.release.run("consul", "kv", "export", "gangd/")):
            key, value = pair["key"], base64.b64decode(pair["value"]).decode()
            if key.startswith("gangd/charges/") and '"billed"' in value:
                self.release.run("consul", "kv", "delete", key)
                month = key.split("/")[2]
                self.release.run("consul", "kv", "put", key.replace(month, "2100-01"), value.replace(month, "2100-01"))
            for prefix, fields in expiring.items():
                postponed = re.sub(rf'"({fields})":\d+', rf'"\1":{YEAR_2100_MS}', value)
                if key.startswith("gangd/" + prefix) and postponed != value:
                    self.release.run("consul", "kv", "put", key, postponed)
        self.release.agent("start", "gangd-0")
        self.release.await_node()

    def create_quarantine(self) -> None:
        """Takes two GPUs out of service: one is quarantined, and one fails the required check after its quarantine."""
        # A quarantine for wrong results would expire before the recording is used.
        self.call("PUT /v1/quarantine/" + self.release.node()["gpus"][3]["uuid"], {"why": "wrong results"})
        path = self.submit(ddim("cancelled", 4) | {"checkpoint": None})
        self.call(f"POST {path}/cancel")
        self.ended["cancelled"] = self.reach(path, "cancelled")
        gpu = "/v1/quarantine/" + self.release.node()["gpus"][2]["uuid"]
        self.call("PUT " + gpu, {"why": "fan noise"})
        self.call("DELETE " + gpu)
        wait("a failed check", lambda: "did not pass" in self.release.node()["gpus"][2].get("reason", ""))
        self.call("PUT /v1/maintenance/future", {"from_ms": YEAR_2100_MS, "until_ms": YEAR_2100_MS + 3_600_000})

    def resume_spec(self, layout: str) -> Object:
        checkpoint = {"resume_from": id_of(self.ended["retained-" + layout]), "layout": layout}
        return script("resumed-" + layout, TRAIN, gpus=2, checkpoint=checkpoint)

    def create_live(self) -> None:
        """Leaves gangs in each live state. Two running gangs fill the two healthy GPUs, so the others wait."""
        upload = self.call("POST /v1/uploads", "rate: 0.1\n", self.tenant | {"Content-Type": "application/octet-stream"})
        files = {"conf/train.yaml": upload["id"]}
        inputs = {"parts": "sweep", "draft": id_of(self.ended["draft-1"])}
        first, *pipeline = self.submit_all(
            [
                script("sweep", "sleep 1" + PRODUCE, array="0-2%1", model="toy"),
                script("merge", MERGE, inputs=inputs, files=files),
            ],
            self.tenant,
        )
        for element in pipeline[:2]:
            self.call(f"POST {element}/hold")
        self.ended["sweep-0"] = self.reach(first, "succeeded")
        candidate = self.push("third weights\n")
        self.release.run("gangd", "model", "rollout", "toy@" + candidate, "-percent", "50")
        occupant = as_tenant("occupant", "exec sleep 3600", model="toy", files=files, env={"MODE": "idle"})
        self.reach(self.submit(occupant, self.tenant), "running")
        # Its first attempt slows down after step 25, so that it is still running when the state is exported.
        stall = {"all": True, "step": 25, "attempt": 1, "ms": 60_000}
        spec = ddim("running", step_ms=600, slow=stall) | {"template": "together", "checkpoint": {"every": "1s"}}
        running = self.reach(self.submit(spec), "running")
        queued, held = self.submit(ddim("queued")), self.submit(ddim("held"))
        self.call(f"POST {held}/hold")
        self.call("PATCH " + queued, {"estimate": "90s", "max_run": "1d"})
        self.live += [running, queued, held, *pipeline]
        secret = as_tenant("secret", IDENTIFY, secret_env={"TOKEN": "example"})
        self.live += self.submit_all([script("canary", PRODUCE, model="toy@" + candidate), self.resume_spec("auto"), secret])
        self.create_version_3_records()
        self.create_launchers()
        self.release.write_list("handles.json", [id_of(self.dispatch("attached")[1])])
        self.videos.append(self.video(self.tenant))
        self.call(f"POST {self.videos[-1]}/cancel")
        self.reach(self.videos[-1], "cancelled")
        wait("an archived video", lambda: id_of(self.deleted_video) not in self.release.keys("videos/"))
        self.call("DELETE " + self.deleted_video)
        image = base64.b64encode(min(self.release.blobs.glob("artifacts/succeeded-*/*.png")).read_bytes()).decode()
        self.live.append(self.reach(self.video(self.tenant, image="data:image/png;base64," + image), "scheduled"))
        wait("a checkpoint", lambda: any(saved["step"] >= 18 for saved in self.call("GET " + running).get("saved", [])))

    def create_version_3_records(self) -> None:
        """Queues gangs whose records have schema version 3, as has the paused one."""
        head = script("head", HEAD, gpus=2, gpus_per_node=1, members_per_node=2, end_with_member_0=True)
        self.live.append(self.submit(head))
        self.live.append(self.release.submit_project(PROJECT_GANG, "rate", "0.1\n"))
        rerun = self.release.run("gangd", "rerun", "-detach", id_of(self.ended["container"]))
        self.live.append("/v1/gangs/" + rerun.split()[-1])

    def create_launchers(self) -> None:
        """Queues gangs whose one process has several GPUs, and whose output shows the variables that it gets."""
        launcher = as_tenant("launcher", LAUNCH, gpus=2, processes="node", spawns_workers=True, expand_variables=False)
        launcher["args"] += ["sh", "${RANK}"]
        self.live.append(self.submit(launcher))
        self.release.run("gangd", "submit", "-detach", str(self.release.out / "config/workers.nomad.hcl"))
        self.live.append("/v1/gangs/" + self.call("GET /v1/gangs?name=workers")["gangs"][0]["id"])

    def record_responses(self) -> None:
        """responses.json has what stays the same when the live gangs continue, and live.json has those gangs."""
        live = [self.exchange("GET " + path, None, self.tenant) for path in self.live]
        self.release.write_list("live.json", [*live, self.exchange("GET " + self.lost_writer)])
        reads = self.gang_reads() + self.file_reads() + self.archive_reads() + self.tenant_reads() + self.other_reads()
        self.release.write_list("responses.json", reads + self.writes())
        node = self.release.node()
        self.release.write("node.json", json.dumps({"id": node["id"], "healthy": [g["healthy"] for g in node["gpus"]]}) + "\n")
        lines = ["wait succeeded", "wait failed", "wait -timeout 100ms held", "status none", "hold succeeded"]
        lines += ["wait archived", "rerun held", "update -estimate 1m succeeded", "pause succeeded"]
        self.release.write_list("cluster-commands.json", [self.release.invocation(line) for line in lines])

    def gang_reads(self) -> list[Object]:
        paths = [*self.ended.values(), *self.arrays]
        for name in ("archived", "archived-array-3", "succeeded", "failed", "draft-1"):
            paths += [self.ended[name] + part for part in ("/artifact", "/thumbnail", "/explain", "/failure")]
        paths += [self.ended["draft-0"] + "/artifact?member=0", self.ended["retained-auto"] + "/explain"]
        logs = [self.ended[name] + "/logs" for name in ("archived", "archived-array-3", "failed", "draft-1", "sweep-0")]
        logs.append(self.ended["spooled"] + "/logs")
        logs += [self.ended["succeeded"] + "/logs?rank=1", logs[0] + "?cursor=" + self.call("GET " + logs[0])["cursor"]]
        return [self.exchange("GET " + path) for path in paths] + [
            self.exchange("GET " + path) | {"volatile": ["cursor"]} for path in logs
        ]

    def file_reads(self) -> list[Object]:
        """Partial output and the files of retained and final checkpoints, with their lists."""
        lists = [(self.ended[name] + "/partial-output", "parts") for name in ("failed", "spooled", "spooled-work-dir")]
        lists += [(self.ended["retained-" + layout] + "/checkpoint", "files") for layout in ("auto", "merged")]
        lists += [(self.ended[name] + "/checkpoint", "files") for name in ("final", "final-retained", "archived")]
        paths = []
        for path, field in lists:
            keys = sorted({entry["key"] for entry in self.call("GET " + path)[field] if "key" in entry})
            if not keys:
                sys.exit(f"{path} lists no files")
            paths += [path, *(f"{path}/content?key={key}" for key in keys)]
        return [self.exchange("GET " + path) for path in paths]

    def archive_reads(self) -> list[Object]:
        """Lists that use each part of the archive's index."""
        page = "tenant=billed&sort=oldest&limit=2"
        queries = ["name=archived", "label=project=search", "array=" + id_of(self.arrays[0]), "prefix=archived&tier=background"]
        queries.append(f"{page}&cursor={self.call('GET /v1/gangs?' + page)['next']}")
        reads = [self.exchange("GET /v1/gangs?" + query) for query in queries]
        paths = [self.deleted_video, "/v1/videos?after=" + id_of(self.deleted_video)]
        return reads + [self.exchange("GET " + path, None, self.tenant) for path in paths]

    def tenant_reads(self) -> list[Object]:
        """What scopes, organizations and private images allow."""
        paths = [self.ended["failed"] + "/failure", self.videos[0] + "/content"]
        reads = [self.exchange("GET " + path, None, token) for path in paths for token in self.scoped]
        paths = ["/v1/registry/models", "/v1/usage/gpu?organization=studio&by=organization&period=all"]
        return reads + [self.exchange("GET " + path, None, self.billed) for path in paths]

    def other_reads(self) -> list[Object]:
        variants = ("video", "thumbnail", "spritesheet")
        paths = self.videos + [f"{video}/content?variant={variant}" for video in self.videos for variant in variants]
        paths += ["/v1/webhooks/secret", "/v1/webhooks", "/v1/models", "/v1/registry/models", "/v1/tokens"]
        paths += [self.ended["archived"], "/v1/gangs?state=failed", "/v1/gangs?limit=x", "/v1/gangs/none-00000000"]
        reads = [self.exchange("GET " + path, None, self.tenant) for path in paths]
        paths = ["/v1/quarantine", "/v1/maintenance", self.ended["archived"], self.ended["archived"] + "/logs"]
        paths += ["/v1/usage/gpu?tenant=billed&period=day", "/v1/usage/gpu?tenant=billed&period=all&by=none"]
        reads += [self.exchange("GET " + path, None, self.viewer) for path in paths]
        counts = ["ready", "pending", "draining", "unavailable", "overdue", "wanted", "hourly_cost"]  # of the nodes of the moment
        reads.append(self.exchange("GET /v1/pools", None, self.viewer) | {"volatile": counts})
        return [*reads, self.exchange("GET /v1/tokens"), self.exchange("GET /v1/gangs", None, self.revoked)]

    def writes(self) -> list[Object]:
        """Each is refused or repeats an earlier request, so none changes the state."""
        ended = self.ended["succeeded"]
        return [
            self.exchange(f"POST {ended}/cancel"),
            self.exchange(f"POST {ended}/hold"),
            self.exchange(f"POST {self.videos[-1]}/remix", {"prompt": "a boat"}),
            self.exchange("PATCH /v1/gangs"),
            self.exchange("POST /v1/gangs", [ddim("succeeded", 3)], self.keyed),
            self.exchange("POST /v1/gangs", ddim("other"), self.keyed),
            self.exchange("POST /v1/gangs", archived_specs(), self.billed | {"Idempotency-Key": "order-2"}),
            self.exchange("POST /v1/gangs", script("over-quota", "true", tenant="billed", gpus=4)),
            self.exchange("POST /v1/gangs", ddim("not-allowed") | {"tenant": "billed"}),
            self.exchange("POST /v1/gangs", ddim("viewed"), self.viewer),
            self.exchange("POST /v1/gangs", {"name": "x", "template": "ddim", "gpus": "many"}),
            self.exchange("POST /v1/gangs", ddim("wide", 4096)),
            self.exchange("POST /v1/gangs", script("orphan", "true", after=["none-00000000"])),
            self.exchange("POST /v1/gangs", {}, {"Content-Type": "image/png"}),
            self.exchange("POST /v1/videos", {"prompt": "a boat", "size": "1x1"}),
            self.exchange("POST /v1/videos", {"prompt": "a boat"}, self.keyed),
            self.exchange(f"DELETE /v1/registry/models/toy/versions/{list(self.versions)[-1]}"),
        ]

    def record_results(self) -> None:
        """Lets the release continue after the export. A later version must get the same files from the same state."""
        for name in ("gangd-0", "client-0"):
            self.release.agent("start", name)
        self.release.await_node()
        self.release.run("gangd", "cancel", "-name", "occupant")
        self.release.run("gangd", "release", id_of(self.array_of(self.ended["sweep-0"])))
        for path in (self.live[0], self.paused):
            self.call(f"POST {path}/release")
        self.release.run("gangd", "release", "-force", id_of(self.lost_writer))
        live = [*self.live, self.lost_writer]
        scripts = [path for path in live if self.call("GET " + path).get("tmpl") in ("script", "jobspec")]
        results: list[Object] = [{"gang": id_of(path), "files": self.output(path)} for path in scripts]
        specs = [self.resume_spec("merged"), as_tenant("user", IDENTIFY, tenant=COLLIDING_TENANTS[1])]
        specs += [final_checkpoints.resume_spec(self.ended[name]) for name in ("final", "final-retained")]
        for spec in specs:
            results.append({"submit": spec, "files": self.output(self.submit(spec))})
        results.append({"rerun": id_of(self.ended["container"]), "files": self.output(self.ended["container"])})
        self.release.write_list("results.json", results)

    def output(self, path: str) -> dict[str, str]:
        target = self.release.data / id_of(self.reach(path, "succeeded"))
        self.release.run("gangd", "download", id_of(path), str(target))
        return read_tree(target)
