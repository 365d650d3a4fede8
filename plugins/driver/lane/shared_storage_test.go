package lane

import (
	"strings"
	"testing"
)

func TestSharedPaths_OfALauncher(t *testing.T) {
	for launcher, want := range map[string]string{
		"docker run -v /run/gangd:/run/gangd -v /data/alloc/a/task:/t -v /weights:/weights --volume=/dev/shm:/dev/shm": "",
		"docker run -v /nfs/a:/a -v /nfs/b:/b:ro,z --volume=/nfs/c:/c:rw -v ${GANGD_OUTPUT_DIR}:/out":                  "/nfs/a /nfs/c",
		"podman run --mount type=bind,src=/nfs/a,dst=/a --mount=type=bind,source=/nfs/b,target=/b,readonly":            "/nfs/a",
		"docker run --mount type=bind,source=/running,target=/a,readonly=false --mount type=tmpfs,target=/b":           "/running",
		"apptainer exec --bind /run/gangd,/nfs/a,/nfs/b:/b:ro -B /nfs/c":                                               "/nfs/a /nfs/c",
		"bwrap --ro-bind / / --bind /nfs/a /a":                                                                         "/nfs/a",
	} {
		words := strings.Fields(launcher)
		c := Config{Command: words[0], Args: append(words[1:], "train", "-v", "/own/argument"), LauncherLen: len(words), AllocDir: "/data/alloc/a"}
		c.Node.WeightsDir = "/weights"
		if got := strings.Join(c.SharedPaths(), " "); got != want {
			t.Errorf("%s: got %q, want %q", launcher, got, want)
		}
	}
}
