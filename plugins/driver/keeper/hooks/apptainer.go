package hooks

import (
	"cmp"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/plugins/driver/container"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/lane"
)

var (
	bindPath    = regexp.MustCompile(`(?m)^[ \t]*bind path[ \t]*=[ \t]*(.*\S)`)
	mountHostFS = regexp.MustCompile(`(?m)^[ \t]*mount hostfs[ \t]*=[ \t]*yes`)
)

// applyApptainerSettings keeps templates working that were written when Apptainer ran their images. It
// applies APPTAINERENV_*, and returns the mounts, without which a program's files would end with its container.
func applyApptainerSettings(d *launch.LaneDraft, releasedTemplateImage bool) (binds []container.Bind, _ error) {
	env, config := d.Lane.Env, readApptainerConfig()
	if env["APPTAINER_MOUNT"] != "" || mountHostFS.MatchString(config) {
		return nil, errors.New("images no longer run under Apptainer: replace APPTAINER_MOUNT, or mount hostfs in apptainer.conf, with volumes")
	}
	for name, value := range env {
		if inner, found := strings.CutPrefix(name, "APPTAINERENV_"); found {
			d.Program.Env[inner] = value
		}
	}
	list := env["APPTAINER_BIND"] + "," + env["APPTAINER_BINDPATH"]
	skipped := append(strings.Split(env["APPTAINER_NO_MOUNT"], ","), "/etc/hosts", "/etc/localtime")
	for _, line := range bindPath.FindAllStringSubmatch(config, -1) {
		if m := lane.ParseBind(line[1]); !slices.Contains(skipped, "bind-paths") && !slices.Contains(skipped, cmp.Or(m.Target, m.Source)) {
			list += "," + line[1]
		}
	}
	if releasedTemplateImage && !d.Lane.RunAsTenant && !slices.Contains(skipped, "tmp") {
		list += "," + strings.Join(hostTempDirs, ",")
	}
	for text := range strings.SplitSeq(list, ",") {
		if m := lane.ParseBind(text); m.Source != "" {
			binds = append(binds, container.Bind{Source: m.Source, Target: cmp.Or(m.Target, m.Source), ReadOnly: m.ReadOnly})
		}
	}
	return binds, nil
}

// readApptainerConfig returns the node's apptainer.conf, if it has one.
func readApptainerConfig() string {
	const name = "/etc/apptainer/apptainer.conf"
	program, _ := exec.LookPath("apptainer")
	program, _ = filepath.EvalSymlinks(program)
	text, err := os.ReadFile(filepath.Join("/", program, "../..", name))
	if err != nil { // packages install below /usr
		text, _ = os.ReadFile(name)
	}
	return string(text)
}
