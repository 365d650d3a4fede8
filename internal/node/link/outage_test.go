package link

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func TestLargeFleetRidesOutABriefOutage(t *testing.T) {
	s, _ := idle()
	for i := range largeFleet {
		s.join([]string{fmt.Sprint("u", i)})
	}
	now := time.Now()
	for h := range s.hosts.known {
		h.heard = now
	}
	for outage, want := range map[time.Duration]bool{2 * time.Second: false, 3 * time.Second: true} {
		if got := s.alone(now.Add(outage)); got != want {
			t.Errorf("after %s without heartbeats: alone = %t, want %t", outage, got, want)
		}
	}
}

func TestFailoverRestartsTheWaitForLateHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := idle()
		go s.watchHosts(t.Context())
		for i := range largeFleet {
			s.join([]string{fmt.Sprint("u", i)})
		}
		silentAfter := func(d time.Duration) int {
			time.Sleep(d) // virtual
			synctest.Wait()
			return len(await[HostSilent](t, r, 0))
		}
		time.Sleep(4 * time.Second)
		s.SetLeader(true, "", gang.Sealed{Fence: gang.Fence{Epoch: 1, Index: 1}})
		if n := silentAfter(7 * time.Second); n != 0 {
			t.Errorf("%d hosts are silent 7 s after the failover", n)
		}
		if n := silentAfter(time.Second); n != largeFleet {
			t.Errorf("%d hosts are silent 8 s after the failover, want all", n)
		}
	})
}
