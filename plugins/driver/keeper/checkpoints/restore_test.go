package checkpoints

import (
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestNewMember_PrefersOwnFilesUnlessALayoutIsSet(t *testing.T) {
	for name, c := range map[string]struct {
		overrides, options string
		own, independent   bool
	}{
		"gangd run":       {`{"command": "python"}`, "", true, false},
		"a Nomad job":     {`{"jobspec": {}}`, "", true, true},
		"a chosen layout": {`{"jobspec": {}}`, `{"layout": "merged"}`, false, false},
	} {
		run := &linkpb.Run{Overrides: []byte(c.overrides), CheckpointOptions: []byte(c.options)}
		if m := newMember(lane.Config{}, taskdir.Dir{}, run); m.PreferOwn != c.own || m.MaybeIndependent != c.independent {
			t.Errorf("%s: got %+v", name, m.Member)
		}
	}
}
