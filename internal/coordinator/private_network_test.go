package coordinator

import (
	"errors"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func TestPrivateNetwork_AllowsOneMember(t *testing.T) {
	sizes := []gang.Size{{GPUs: 4, Run: time.Hour}, {GPUs: 8, Run: time.Minute}}
	for name, c := range map[string]struct {
		gpus, perNode int
		elastic       []gang.Size
		refusedField  string
	}{
		"one node":      {gpus: 8},
		"shrinks":       {gpus: 8, elastic: sizes},
		"two nodes":     {gpus: 16, refusedField: "gpus"},
		"small members": {gpus: 8, perNode: 4, refusedField: "gpus"},
		"grows":         {gpus: 4, elastic: sizes, refusedField: "elastic"},
	} {
		w := readyWorld(t, 1, 2, 2)
		spec := simSpec(c.gpus, c.perNode)
		spec.Elastic = c.elastic
		w.send(msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{spec.Template: {Version: w.version, PrivateNetwork: true}}, Reply: 900})
		err := w.answers[900].Err
		if refused, is := errors.AsType[*gang.RefusedError](err); (err != nil || c.refusedField != "") && (!is || refused.Field != c.refusedField) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
