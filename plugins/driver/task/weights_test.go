package task

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestStartCache_AdvertisesTheDefaultAddress(t *testing.T) {
	d := New("test", hclog.NewNullLogger())
	dir := t.TempDir()
	d.address.last = "127.0.0.1"                                         // a new lookup would return an address other than loopback
	if err := os.Mkdir(filepath.Join(dir, "files"), 0o700); err != nil { // an existing cache is served without an order
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	node := d.startCache(ctx, nodeConfig{WeightsDir: dir, GangdAddrs: []string{"127.0.0.1:4751"}, PortRange: "64120-64121"})
	for range node.Changed() {
		if address := node.Report().Address; address != "" {
			if want := net.JoinHostPort(d.address.last, "64120"); address != want {
				t.Errorf("the address for peers is %s, want %s", address, want)
			}
			return
		}
	}
}
