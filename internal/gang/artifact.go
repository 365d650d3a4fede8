package gang

import (
	"regexp"
	"strings"
)

// Artifact is a durable object in the blob store.
type Artifact struct {
	Key         string `json:"key"`
	SHA256      string `json:"sha256"`
	Bytes       int64  `json:"bytes"`
	ContentType string `json:"type,omitempty"`
}

// ArtifactPrefix is the blob store prefix of the results of all gangs.
const ArtifactPrefix = "artifacts/"

// ResultPrefix returns the blob store prefix of one gang's results.
func ResultPrefix(id ID) string { return ArtifactPrefix + string(id) + "/" }

var contentRule = regexp.MustCompile(`^([0-9a-f]{64})(\.[a-z0-9]{1,10})?$`)

// IsResultOf reports whether the artifact is stored under the gang's ResultPrefix, and is named after its SHA-256.
func (a *Artifact) IsResultOf(id ID) bool {
	name, found := strings.CutPrefix(a.Key, ResultPrefix(id))
	m := contentRule.FindStringSubmatch(name)
	return found && m != nil && m[1] == a.SHA256
}
