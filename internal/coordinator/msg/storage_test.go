package msg

import (
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestTemplateStorage_Isolates(t *testing.T) {
	host, container := TemplateStorage{NoHostWrites: true}, TemplateStorage{NoHostWrites: true, Image: "i"}
	for name, c := range map[string]struct {
		storage   TemplateStorage
		overrides *gang.Overrides
		want      bool
	}{
		"on the host":         {host, nil, false},
		"template's image":    {container, nil, true},
		"own image":           {host, &gang.Overrides{Image: "i"}, true},
		"unknown template":    {TemplateStorage{}, &gang.Overrides{Image: "i"}, false},
		"read-only volume":    {container, &gang.Overrides{Volumes: []gang.Volume{{Source: "v", ReadOnly: true}}}, true},
		"writable volume":     {container, &gang.Overrides{Volumes: []gang.Volume{{Source: "v"}}}, false},
		"writable bind mount": {container, &gang.Overrides{Jobspec: &gang.Jobspec{Binds: []gang.Volume{{Source: "/v"}}}}, false},
	} {
		if got := c.storage.Isolates(&gang.Spec{Overrides: c.overrides}); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
