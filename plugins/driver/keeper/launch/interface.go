package launch

import "net"

// glooInterface returns the network interface with the member's address, or "". By itself gloo uses the
// address of the host name, which many distributions map to loopback. NCCL needs no such help.
func (d *LaneDraft) glooInterface() string {
	if d.Lane.Container != nil && d.Overrides.Image == "" { // it would replace a setting in the template's image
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
			if own, ok := a.(*net.IPNet); ok && own.IP.Equal(ip) && (ip.IsLoopback() || i.Flags&net.FlagLoopback == 0) {
				return i.Name
			}
		}
	}
	return ""
}
