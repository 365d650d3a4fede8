package link

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// measureReconnections makes a leader exit, and returns how long each driver plugin and keeper takes to reach its successor.
func measureReconnections(t *testing.T, hosts int) (drivers, keepers map[string]time.Duration) {
	drivers = make(map[string]time.Duration)
	keepers = make(map[string]time.Duration)
	first, _ := newIdleServer()
	second, _ := newIdleServer()
	var mu sync.Mutex
	var exited time.Time
	second.observe = func(e Event) {
		mu.Lock()
		defer mu.Unlock()
		switch e := e.(type) {
		case DriverHello:
			drivers[e.Hello.GpuUuids[0]] = time.Since(exited)
		case KeeperReported:
			keepers[string(e.Keeper.Lane)] = time.Since(exited)
		}
	}
	listeners := map[string]*bufconn.Listener{"first": bufconn.Listen(1 << 12), "second": bufconn.Listen(1 << 12)}
	alive, exit := context.WithCancel(t.Context())
	first.SetLeader(true, "", gang.Sealed{})
	second.SetLeader(false, "first", gang.Sealed{})
	go first.Serve(alive, listeners["first"])
	go second.Serve(t.Context(), listeners["second"])
	cfg := clientConfigFor("first", "second")
	cfg.dialOptions = []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		return listeners[address].DialContext(ctx)
	})}
	for i := range hosts {
		uuid := fmt.Sprint("u", i)
		go RunNode(t.Context(), cfg, HeartbeatInterval, Node{Hello: helloOf(uuid).GetHello})
		go RunKeeper(t.Context(), cfg, admitOf(uuid, linkpb.LaneState_LANE_STATE_IDLE, uuid).GetAdmit, NewQueue(10), make(chan *linkpb.KeeperOrder, 100))
	}
	time.Sleep(10 * time.Second)
	mu.Lock()
	clear(drivers)
	clear(keepers)
	exited = time.Now()
	mu.Unlock()
	second.SetLeader(true, "", gang.Sealed{})
	exit()
	time.Sleep(10 * time.Second)
	synctest.Wait()
	return drivers, keepers
}

func TestReconnect_StaggersHostsTogetherWithTheirKeepers(t *testing.T) {
	for _, hosts := range []int{4, 100} {
		inVirtualTime(t, func(t *testing.T) {
			drivers, keepers := measureReconnections(t, hosts)
			if len(drivers) != hosts || len(keepers) != hosts {
				t.Fatalf("%d plugins and %d keepers of %d reconnected", len(drivers), len(keepers), hosts)
			}
			var all []time.Duration
			for uuid, at := range drivers {
				all = append(all, at)
				if apart := (at - keepers[uuid]).Abs(); apart > backoffMin {
					t.Errorf("the plugin and the keeper of %s reconnected %s apart", uuid, apart)
				}
			}
			slices.Sort(all)
			window := time.Duration(hosts) * reconnectSpacing
			if middle, last := all[hosts/2], all[hosts-1]; middle < window/3 || last > window+backoffMin {
				t.Errorf("half of %d hosts had reconnected after %s, and all after %s", hosts, middle, last)
			}
		})
	}
}

func TestReconnect_DelaysStayWithinTheWindow(t *testing.T) {
	s, _ := newIdleServer()
	perSecond := make(map[time.Duration]int)
	for i := range 5000 {
		delay := s.join([]string{fmt.Sprint("u", i)}).reconnectDelay
		if delay >= writeWindow {
			t.Fatalf("host %d waits %s", i, delay)
		}
		perSecond[delay.Truncate(time.Second)]++
	}
	if perSecond[0] > 2500 {
		t.Errorf("hosts per second of reconnect delay = %v, want at most 2500 in the first second", perSecond)
	}
}
