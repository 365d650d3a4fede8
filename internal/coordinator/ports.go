package coordinator

import (
	"fmt"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// addresses returns HOST:PORT for each port that a running gang has declared, by label.
func (l *lane) addresses(g *entry) map[string]string {
	if g.spec.Overrides == nil || len(l.ports) == 0 || l.rec.State != gang.LaneBusy {
		return nil
	}
	host := l.address
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	addresses := make(map[string]string)
	for label := range g.spec.Overrides.Ports {
		if port := l.ports[label]; port != 0 {
			addresses[label] = fmt.Sprintf("%s:%d", host, port)
		}
	}
	return addresses
}
