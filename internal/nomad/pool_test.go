package nomad

import (
	"errors"
	"fmt"
	"testing"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
)

func TestOpenLane_UsesConfiguredNodePool(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	if _, err := c.api.NodePools().Register(&api.NodePool{Name: "gpu"}, nil); err != nil {
		t.Fatal(err)
	}
	for i, tc := range []struct{ agent, template, want string }{
		{"gpu", "", "gpu"},
		{"all", "", "all"},
		{"all", "gpu", "gpu"},
		{"gpu", "all", "all"},
		{"default", "gpu", ""},
	} {
		c.pool = tc.agent
		name := fmt.Sprint("pool", i)
		job := newTemplate(name, "true")
		job.NodePool = &tc.template
		register(t, c, job)
		if tc.want == "" {
			if _, err := c.Template(t.Context(), name); !errors.As(err, new(*TemplateError)) {
				t.Errorf("%+v: error %v, want a TemplateError", tc, err)
			}
			continue
		}
		opened := openLane(t, c, LaneRequest{Lane: gang.LaneID(name), Template: name, Node: "absent", UUIDs: gpus[:1]})
		child, _, err := c.api.Jobs().Info(opened.Child, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := value(child.NodePool); got != tc.want {
			t.Errorf("%+v: dispatched in pool %q", tc, got)
		}
	}
}
