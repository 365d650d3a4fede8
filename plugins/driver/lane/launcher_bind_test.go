package lane

import (
	"strings"
	"testing"
)

func TestLauncherBind(t *testing.T) {
	for launcher, want := range map[string]string{
		"sudo /usr/bin/docker run --rm image":        "sudo /usr/bin/docker run --volume /from:/to --rm image",
		"podman --log-level=error run image":         "podman --log-level=error run --volume /from:/to image",
		"apptainer exec --nv a.sif":                  "apptainer exec --bind /from:/to --nv a.sif",
		"bwrap --ro-bind / / --tmpfs /run -- nice":   "bwrap --ro-bind / / --tmpfs /run --bind /from /to -- nice",
		"bwrap --ro-bind / / --bind /a /a --chdir /": "bwrap --ro-bind / / --bind /a /a --bind /from /to --chdir /",
		"docker exec container":                      "",
		"uv run":                                     "",
	} {
		const program = " docker run"
		argv := strings.Fields(launcher + program)
		c := Config{Command: argv[0], Args: argv[1:], LauncherLen: len(strings.Fields(launcher))}
		var got string
		if option := c.LauncherBind(); option != nil {
			got = strings.TrimSuffix(strings.Join(option.Insert(argv, "/from", "/to"), " "), program)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", launcher, got, want)
		}
	}
}
