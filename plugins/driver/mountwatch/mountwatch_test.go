package mountwatch

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestWatcher_NamesAMountWhileItHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var blocked, changes atomic.Int32
		serverBack := make(chan struct{})
		w := New()
		w.list = func() ([]string, error) { return []string{"/data", "/home"}, nil }
		w.probe = func(point string) {
			if point == "/home" {
				blocked.Add(1)
				<-serverBack
			}
		}
		go w.Run(t.Context(), hclog.NewNullLogger(), func() { changes.Add(1) })

		time.Sleep(time.Minute)
		if got := w.Hung(); !slices.Equal(got, []string{"/home"}) {
			t.Errorf("hung mounts are %v, want /home", got)
		}
		if blocked.Load() != 1 {
			t.Errorf("%d probes are blocked, want 1", blocked.Load())
		}

		close(serverBack)
		time.Sleep(2*interval + time.Second)
		if got := w.Hung(); len(got) != 0 {
			t.Errorf("%v is still hung after the server's return", got)
		}
		if changes.Load() != 2 {
			t.Errorf("%d changes were reported, want 2", changes.Load())
		}
	})
}
