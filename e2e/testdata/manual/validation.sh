# shellcheck shell=bash
# The model "black" renders black videos. The page inspects one of them, whose ID is in id.
cat >black.hcl <<'END'
videos {
  model "black" {
    template = "black"
    sizes    = ["320x180"]
    seconds  = [2]
    fps      = 8
    steps    = 1
    measured "320x180" {
      seconds = 2
      took    = { "1" = "10s" }
    }
    tier "production" { within = "5m" }
  }
}
END
cp /mnt/usr/share/gangd/jobspecs/wan/gangrun.py .
cat >black.py <<'END'
import subprocess

import gangrun

def render(_, run):
    path = f"{run.output_dir}/video.mp4"
    subprocess.run(["ffmpeg", "-v", "error", "-f", "lavfi", "-i", "color=black:s=320x180:r=8:d=2", path], check=True)
    return path

gangrun.serve(lambda: None, render)
END
operators_cluster 65534 -config black.hcl
sed 's/^job "diffusers"/job "black"/' /mnt/usr/share/gangd/jobspecs/diffusers/diffusers.nomad.hcl |
	nomad job run -var command="$(command -v python3)" -var "args=[\"$PWD/black.py\"]" -var memory=1024 -var park_memory= -
id=$(curl -fsS --oauth2-bearer "$GANGD_TOKEN" "$GANGD_ADDR/v1/videos" -F prompt='a white boat' | jq -r .id)
await '"status": ?"failed"' curl -fsS --oauth2-bearer "$GANGD_TOKEN" "$GANGD_ADDR/v1/videos/$id"
