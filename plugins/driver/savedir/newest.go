package savedir

import "path"

// markSuperseded implements keep = "newest". It marks the predecessors of what was just
// written, such as step-10 beside a new step-20.
func (d *Dir) markSuperseded(written []string) {
	touched, continued := withParents(written), make(map[string]bool)
	for name := range touched {
		if e := d.entries[name]; e != nil && e.born > d.baseline {
			continued[siblings(name)] = true
		}
	}
	// A single state file replaces all others.
	single := len(written) == 1 && d.workers == 1 && d.history.files <= 1 && path.Dir(written[0]) == "."
	for name, e := range d.entries {
		for part := name; part != "." && !touched[part]; part = path.Dir(part) {
			e.superseded = e.superseded || single || continued[siblings(part)]
		}
	}
}
