package gang

import (
	"errors"
	"fmt"
	"time"
)

// Window is a planned period in which nodes take no gangs, or are reserved for some tenants. It is stored in Consul
// under maintenance/<name>.
type Window struct {
	Version int    `json:"v,omitempty"`
	Name    string `json:"name"`
	// From and Until are in Unix milliseconds.
	From  int64 `json:"from_ms"`
	Until int64 `json:"until_ms"`
	// Nodes lists the affected nodes by their Nomad IDs. Alternatively, Level and Domain select a topology domain,
	// including nodes that join it later. If neither is set, the window covers the whole cluster.
	Nodes  []string `json:"nodes,omitempty"`
	Level  string   `json:"level,omitempty"`
	Domain string   `json:"domain,omitempty"`
	// Names are the sorted names of Nodes, except ambiguous ones. They keep a node
	// in the window when it is reinstalled and gets a new ID.
	Names []string `json:"names,omitempty"`
	// Tenants are the sorted tenants for which the window reserves its nodes.
	Tenants []string `json:"tenants,omitempty"`
}

// MaxWindowNodes limits the length of Window.Nodes. A larger window must name a domain.
const MaxWindowNodes = 1000

// MaxWindowTenants limits the length of Window.Tenants.
const MaxWindowTenants = 100

// Validate returns a *RefusedError if the window is invalid.
func (w *Window) Validate() error {
	switch {
	case !validName(w.Name):
		return RefuseField("name", "%q must consist of at most %d lower-case letters, digits and hyphens", w.Name, MaxNameLen)
	case w.From <= 0:
		return RefuseField("from_ms", "the start is required, in Unix milliseconds")
	case w.Until <= w.From:
		return RefuseField("until_ms", "the end, %s, must be after the start, %s", formatWindowTime(w.Until), formatWindowTime(w.From))
	case (w.Level == "") != (w.Domain == ""):
		return RefuseField("domain", "a domain requires both a level and a name")
	case w.Level != "" && len(w.Nodes) > 0:
		return RefuseField("nodes", "nodes and domain are mutually exclusive: create two windows")
	case len(w.Nodes) > MaxWindowNodes:
		return RefuseField("nodes", "%d nodes exceed the limit of %d: specify a domain instead", len(w.Nodes), MaxWindowNodes)
	case len(w.Tenants) > MaxWindowTenants:
		return RefuseField("tenants", "%d tenants exceed the limit of %d", len(w.Tenants), MaxWindowTenants)
	}
	for _, tenant := range w.Tenants {
		if !IsLabel(tenant) {
			return RefuseField("tenants", "%q is not a valid tenant name", tenant)
		}
	}
	return nil
}

func formatWindowTime(ms int64) string {
	return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04:05 UTC")
}

// WindowKey returns the Consul key of a window.
func WindowKey(name string) string { return "maintenance/" + name }

// DecodeWindow reads a window.
func DecodeWindow(key string, value []byte) (*Window, error) {
	w := new(Window)
	return w, decode(key, value, w)
}

func (w *Window) checkIntegrity(key string) error {
	if WindowKey(w.Name) != key {
		return fmt.Errorf("record belongs to window %q", w.Name)
	}
	return w.Validate()
}

// ErrNoWindow is wrapped if no window has the requested name.
var ErrNoWindow = errors.New("no such maintenance window")
