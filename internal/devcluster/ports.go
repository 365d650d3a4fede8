package devcluster

import (
	"fmt"
	"net"
	"regexp"
	"strconv"
)

// portRange is the distance between the base ports of two clusters on one machine.
const portRange = 200

// Ports assigns a cluster's ports, with the offsets of terraform/dev.
type Ports struct{ Base int }

// These are the offsets of the agents' ports from the base port.
const (
	consulHTTP, consulSerf, consulRPC = 0, 1, 2
	nomadHTTP, nomadRPC, nomadSerf    = 10, 11, 12
	firstClientHTTP                   = 50
	gangdHTTP, gangdLink              = 150, 151
)

// loopbackAgent matches the ways to write the address of a cluster's gangd agent.
var loopbackAgent = regexp.MustCompile(`^(?:http://)?(?:127\.0\.0\.1|localhost):(\d{1,5})/?$`)

// PortsOf returns the ports of the cluster whose gangd agent would have the given address. It returns false if the
// address cannot be that of a dev cluster.
func PortsOf(address string) (Ports, bool) {
	match := loopbackAgent.FindStringSubmatch(address)
	if match == nil {
		return Ports{}, false
	}
	port, _ := strconv.Atoi(match[1]) // the pattern allows only digits
	return Ports{Base: port - gangdHTTP}, true
}

// ConsulURL returns the address of Consul's API.
func (p Ports) ConsulURL() string { return "http://" + p.address(consulHTTP) }

// NomadURL returns the address of the Nomad server's API.
func (p Ports) NomadURL() string { return "http://" + p.address(nomadHTTP) }

// GangdURL returns the address of the gangd agent's API.
func (p Ports) GangdURL() string { return "http://" + p.address(gangdHTTP) }

func (p Ports) address(offset int) string { return fmt.Sprint("127.0.0.1:", p.Base+offset) }

func (p Ports) checkFree(nodes int) error {
	offsets := []int{consulHTTP, consulSerf, consulRPC, nomadHTTP, nomadRPC, nomadSerf, gangdHTTP, gangdLink}
	for i := range nodes {
		offsets = append(offsets, firstClientHTTP+i)
	}
	for _, offset := range offsets {
		listener, err := net.Listen("tcp", p.address(offset))
		if err != nil {
			return p.inUseError(err)
		}
		listener.Close()
	}
	return nil
}

// inUseError adds advice to an error from listening on a port.
func (p Ports) inUseError(err error) error {
	return fmt.Errorf("%w\nAnother cluster may be running. Stop it, or choose other ports: gangd dev -base-port %d", err, p.nextBase())
}

// nextBase returns a base port for another cluster.
func (p Ports) nextBase() int {
	if p.Base+portRange > maxBasePort {
		return DefaultBasePort
	}
	return p.Base + portRange
}
