package taskconfig

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// imageCharacters catches paths and URLs early. The agent parses the reference when it pulls the image.
var imageCharacters = regexp.MustCompile(`^[A-Za-z0-9\[][\w.:/@\[\]-]*$`)

const maxImageBytes = 400

// NoApptainer is the prefix of the result of ImageEnvProblem. Callers match on it, because Nomad passes on only the
// text of a driver's error.
const NoApptainer = "images do not run under Apptainer"

var (
	// apptainerMount matches the variables with which Apptainer mounts something in a container.
	apptainerMount = regexp.MustCompile(`^(APPTAINER|SINGULARITY)_(BIND|BINDPATH|MOUNT|OVERLAY|OVERLAYIMAGE|FUSESPEC|CONFIG_FILE)$`)
	// apptainerExport matches the variables that Apptainer passes to a container. The capture group is the variable's
	// name inside the container.
	apptainerExport = regexp.MustCompile(`^(?:APPTAINER|SINGULARITY)ENV_(.+)$`)
)

func (c Config) imageProblem() string {
	switch {
	case len(c.Launcher) > 0 && slices.Contains(c.AllowOverrides, gang.OverrideImage):
		return `cannot be in allow_overrides together with launcher: remove one of them`
	case c.Image == "":
	case len(c.Image) > maxImageBytes || !imageCharacters.MatchString(c.Image) || strings.Contains(c.Image, "://"):
		return fmt.Sprintf(`%q is not an OCI reference such as "registry.example/wan:1"`, c.Image)
	case len(c.Launcher) > 0:
		return "cannot be combined with launcher: remove one of them"
	}
	return ""
}

// ImageEnvProblem describes how to replace any Apptainer variables in a task that runs an image, or returns "" if
// there are none. The variables would have no effect, and output that a program writes to a missing mount is lost
// with the container.
func ImageEnvProblem(env map[string]string) string {
	var remedies []string
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if apptainerMount.MatchString(name) {
			remedies = append(remedies, fmt.Sprintf("replace %s with volume and volume_mount blocks", name))
		} else if match := apptainerExport.FindStringSubmatch(name); match != nil {
			remedies = append(remedies, fmt.Sprintf("rename %s to %s in env", name, match[1]))
		}
	}
	if len(remedies) == 0 {
		return ""
	}
	return NoApptainer + ": " + strings.Join(remedies, ", and ")
}
