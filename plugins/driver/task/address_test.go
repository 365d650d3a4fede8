package task

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestAddressFinder_UsesTheRouteToTheAgentsInConsul(t *testing.T) {
	consul := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Consul-LastContact", "0")
		io.WriteString(w, `[{"ServiceAddress": "127.0.0.1", "ServicePort": 4751}, {"Address": "10.1.0.5", "ServicePort": 4751}]`)
	}))
	defer consul.Close()
	routes := func(address string) net.IP {
		if address == "10.1.0.5:4751" {
			return net.IPv4(10, 1, 7, 7)
		}
		return net.IPv4(127, 0, 0, 1)
	}
	config := nodeConfig{ConsulAddr: consul.Listener.Addr().String()}
	if got := routeSource(config.ConsulAddr); !got.IsLoopback() {
		t.Errorf("the route to %s starts at %s", config.ConsulAddr, got)
	}
	var finder addressFinder
	for _, state := range []string{"up", "down"} {
		if got, guess := finder.find(t.Context(), config, routes); got != "10.1.7.7" || guess {
			t.Errorf("with Consul %s the address is %s, want 10.1.7.7", state, got)
		}
		consul.Close()
	}
	if _, guess := new(addressFinder).find(t.Context(), config, routes); !guess {
		t.Error("with Consul down from the start, the address is not a guess")
	}
}
