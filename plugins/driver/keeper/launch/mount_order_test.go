package launch

import (
	"slices"
	"testing"

	"github.com/gangd/gangd/plugins/driver/container"
)

func TestMountOrder_CheckpointsStayWritableBelowAReadOnlyVolume(t *testing.T) {
	saves := container.Bind{Source: "/nfs/saves", Target: "/nfs/saves"}
	task := container.Bind{Source: "/nfs2/task", Target: "/nfs2/task"}
	nfs := container.Bind{Source: "/nfs/", Target: "/nfs", ReadOnly: true}
	inner := container.Bind{Source: "/x", Target: "/nfs/saves/x"}
	got := mountOrder([]container.Bind{saves, task}, []container.Bind{inner, nfs})
	if want := []container.Bind{saves, task, nfs, saves, inner}; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
