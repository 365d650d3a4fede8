package taskconfig

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// imageCharacters catches paths and URLs early. The agent parses the reference when it pulls the image.
var imageCharacters = regexp.MustCompile(`^[A-Za-z0-9\[][\w.:/@\[\]-]*$`)

const maxImageBytes = 400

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
