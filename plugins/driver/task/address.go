package task

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/node/link"
)

// addressFinder chooses the default advertise_addr, which becomes MASTER_ADDR.
// GPU nodes have many interfaces, and the first may be a BMC or container bridge.
type addressFinder struct {
	mu sync.Mutex
	// last is the latest address that was found from a route. It is used during Consul outages.
	last string
}

// find returns the source address of the route to gangd, or else to Consul. If both are on loopback, it returns the
// first address that other nodes may reach. isGuess is true while no agent has been discovered.
func (f *addressFinder) find(ctx context.Context, c nodeConfig, source func(address string) net.IP) (address string, isGuess bool) {
	agents := c.GangdAddrs
	if len(agents) == 0 {
		agents, _ = link.ConsulCatalog(c.ConsulAddr, c.ConsulToken).Addresses(ctx) // the link logs failures
	}
	toAgent := firstSource(agents, source)
	f.mu.Lock()
	defer f.mu.Unlock()
	if toAgent != "" {
		f.last = toAgent
	}
	if f.last != "" {
		return f.last, false
	}
	if toConsul := firstSource([]string{c.ConsulAddr}, source); toConsul != "" {
		return toConsul, len(agents) == 0
	}
	return firstInterfaceAddress(), len(agents) == 0
}

func firstSource(destinations []string, source func(address string) net.IP) string {
	for _, address := range destinations {
		if ip := source(address); ip != nil && !ip.IsLoopback() {
			return ip.String()
		}
	}
	return ""
}

// routeSource returns the local address of the route to host:port, or nil.
// Connecting a UDP socket sends nothing.
func routeSource(address string) net.IP {
	conn, err := net.DialTimeout("udp", address, time.Second)
	if err != nil {
		return nil
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).IP
}

func firstInterfaceAddress() string {
	addresses, _ := net.InterfaceAddrs() // on an error, only loopback is used
	for _, a := range addresses {
		if network, ok := a.(*net.IPNet); ok && network.IP.IsGlobalUnicast() {
			return network.IP.String()
		}
	}
	return "127.0.0.1"
}
