package taskconfig

import (
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/gangd/gangd/internal/gang"
)

// containerEngines are the programs whose containers run outside the lane's cgroup and mount namespace.
var containerEngines = []string{"docker", "docker-compose", "nvidia-docker", "podman", "nerdctl"}

// IsEngine reports whether a word names a container engine, such as Docker.
func IsEngine(word string) bool { return slices.Contains(containerEngines, filepath.Base(word)) }

// MentionsEngine reports whether an argument, read as a shell script, has a word that names a container engine.
func MentionsEngine(arg string) bool {
	separates := func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune("\"'`\\;&|(){}=", r) }
	return slices.ContainsFunc(strings.FieldsFunc(arg, separates), IsEngine)
}

// Isolation returns the isolation that the template needs from its nodes.
func (c Config) Isolation() gang.Isolation {
	if c.RunAs != RunAsTenant && len(c.AllowOverrides) == 0 {
		return gang.Isolation{}
	}
	return gang.Isolation{
		TenantCode: true,
		RunAs:      c.RunAs == RunAsTenant,
		Engine:     slices.ContainsFunc(slices.Concat(c.Launcher, []string{c.Command}, c.Args), MentionsEngine),
	}
}
