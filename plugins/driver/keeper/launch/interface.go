package launch

import "net"

// glooInterface returns the network interface that has the member's address, or "". By default, PyTorch's gloo
// backend uses the address of the host name, which many distributions map to loopback. NCCL does not have that
// problem.
func (d *LaneDraft) glooInterface() string {
	if d.Lane.Container != nil && d.Overrides.Image == "" { // the variable would override a setting in the template's image
		return ""
	}
	return d.hostInterface
}

// interfaceOf returns the name of the interface that has an address, or "". It queries the kernel once for each interface.
func interfaceOf(address string) string {
	ip := net.ParseIP(address)
	interfaces, _ := net.Interfaces() // on an error, gloo chooses the interface
	for _, i := range interfaces {
		addresses, _ := i.Addrs()
		for _, a := range addresses {
			if network, ok := a.(*net.IPNet); ok && network.IP.Equal(ip) && (ip.IsLoopback() || i.Flags&net.FlagLoopback == 0) {
				return i.Name
			}
		}
	}
	return ""
}
