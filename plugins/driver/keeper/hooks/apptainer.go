package hooks

import (
	"cmp"
	"errors"
	"strings"

	"github.com/gangd/gangd/plugins/driver/container"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// applyApptainerSettings keeps templates working that were written when Apptainer ran their images. It
// applies APPTAINERENV_*, and returns the mounts, without which a program's files would end with its container.
func applyApptainerSettings(d *launch.LaneDraft, releasedTemplateImage bool) (binds []container.Bind, _ error) {
	env := d.Lane.Env
	if env["APPTAINER_MOUNT"] != "" {
		return nil, errors.New("APPTAINER_MOUNT is not supported, because images do not run under Apptainer: use a volume_mount in the template")
	}
	for name, value := range env {
		if inner, found := strings.CutPrefix(name, "APPTAINERENV_"); found {
			d.Program.Env[inner] = value
		}
	}
	list := env["APPTAINER_BIND"] + "," + env["APPTAINER_BINDPATH"]
	if releasedTemplateImage && !d.Lane.RunAsTenant && !strings.Contains(env["APPTAINER_NO_MOUNT"], "tmp") {
		list += "," + strings.Join(hostTempDirs, ",")
	}
	for text := range strings.SplitSeq(list, ",") {
		if m := lane.ParseBind(text); m.Source != "" {
			binds = append(binds, container.Bind{Source: m.Source, Target: cmp.Or(m.Target, m.Source), ReadOnly: m.ReadOnly})
		}
	}
	return binds, nil
}
