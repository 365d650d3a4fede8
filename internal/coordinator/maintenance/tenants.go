package maintenance

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/spelling"
)

// maxObstacles limits the gangs that a window's status lists.
const maxObstacles = 100

// tenants lists, sorted, the tenants that have a block in the configuration, a token, a gang or recorded usage.
func (s *Schedule) tenants() []string {
	names := s.knownTenants()
	names = append(names, s.engine.Tenants()...)
	slices.Sort(names)
	return slices.Compact(names)
}

// checkSpelling refuses an unknown tenant whose name resembles a known one. A tenant needs no declaration, so any other
// unknown name may be right.
func (s *Schedule) checkSpelling(tenants []string) error {
	known := s.tenants()
	for _, name := range tenants {
		if meant := spelling.Closest(name, known); meant != "" && !slices.Contains(known, name) {
			return gang.RefuseField("tenants", "unknown tenant %q; did you mean %q? If the tenant is new, first create its token or its tenant block", name, meant)
		}
	}
	return nil
}

// checkDoubleBooking refuses a window that reserves a node which another window reserves at the same time.
func (s *Schedule) checkDoubleBooking(w *gang.Window) error {
	planned := s.engineWindow(w)
	for _, o := range s.windows.All() {
		overlaps := o.From < w.Until && w.From < o.Until
		if o.Name == w.Name || !overlaps || len(o.Tenants) == 0 || slices.Equal(o.Tenants, w.Tenants) {
			continue
		}
		other := s.engineWindow(&o)
		for _, n := range s.engine.Cluster().Nodes() {
			if s.engine.WindowCovers(&planned, n) && s.engine.WindowCovers(&other, n) {
				return gang.RefuseField("nodes", "window %q reserves node %s for other tenants at the same time; use other nodes or times, or one window for all the tenants",
					o.Name, cmp.Or(n.Name, n.ID))
			}
		}
	}
	return nil
}

// describeTenants adds a window's obstacles and unknown tenants to its status.
func (s *Schedule) describeTenants(status *ganginfo.WindowStatus) {
	if len(status.Tenants) == 0 {
		return
	}
	obstacles := s.engine.WindowObstacles(status.Name, s.step.Now())
	status.Obstacles = obstacles[:min(len(obstacles), maxObstacles)]
	status.MoreObstacles = len(obstacles) - len(status.Obstacles)
	known := s.tenants()
	for _, name := range status.Tenants {
		if !slices.Contains(known, name) {
			status.UnknownTenants = append(status.UnknownTenants, name)
		}
	}
}
