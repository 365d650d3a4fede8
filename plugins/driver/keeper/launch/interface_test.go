package launch

import (
	"testing"

	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestEnv_GlooInterface(t *testing.T) {
	for _, c := range []struct{ address, explicit, want string }{{"127.0.0.1", "", "lo"}, {"127.0.0.1", "ib0", "ib0"}, {"203.0.113.77", "", ""}} {
		d := NewChain("", lane.Config{Node: lane.Node{AdvertiseAddress: c.address}}, nil, nil).Latest().d
		if c.explicit != "" {
			d.Program.Env = map[string]string{"GLOO_SOCKET_IFNAME": c.explicit}
		}
		if env := d.env(0, nil); env["GLOO_SOCKET_IFNAME"] != c.want || env["NCCL_SOCKET_IFNAME"] != "" {
			t.Errorf("%+v: got %v", c, env)
		}
	}
}
