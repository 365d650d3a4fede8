package msg

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// TemplateStorage describes where a template lets gangs write. The zero value allows any path of the host.
type TemplateStorage struct {
	// NoHostWrites and Image are as in Template.
	NoHostWrites bool
	Image        string
}

// Storage returns where the template lets gangs write.
func (t Template) Storage() TemplateStorage { return TemplateStorage{t.NoHostWrites, t.Image} }

// Isolates reports whether a gang runs in a container that can write only to its own allocation.
func (t TemplateStorage) Isolates(s *gang.Spec) bool {
	o := cmp.Or(s.Overrides, new(gang.Overrides))
	writable := func(v gang.Volume) bool { return !v.ReadOnly }
	return t.NoHostWrites && cmp.Or(o.Image, t.Image) != "" && len(o.SharedPaths()) == 0 && !slices.ContainsFunc(o.Volumes, writable)
}
