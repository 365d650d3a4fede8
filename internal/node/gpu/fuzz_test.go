package gpu

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// Each line of a fault file is either applied or rejected with an error, and every resulting fault can be recovered.
func FuzzFaults(f *testing.F) {
	values := strings.NewReplacer("CODE", "79", "INDEX", "1", "PID", "7", "MEMORY", "1000MiB", "ACTION", "reset", "REASON", "heat")
	all := "# a comment\n"
	for _, known := range faultForms {
		all += values.Replace(known.form) + "\n"
	}
	f.Add(all)
	f.Add("xid -1 gpu 8\nhold gpu 0 memory 99999999999MiB\nthrottle none gpu 01\n")
	f.Fuzz(func(t *testing.T, text string) {
		faulty := newFaultFile("", 2, hclog.NewNullLogger())
		for line := range strings.Lines(text) {
			if err := faulty.apply(line); err != nil && err.Error() == "" {
				t.Errorf("%q was rejected with an empty error message", line)
			}
		}
		if len(faulty.events) > maxFaultEvents {
			t.Errorf("%d events are buffered, want at most maxFaultEvents", len(faulty.events))
		}
		if err := faulty.apply("recover all"); err != nil {
			t.Fatal(err)
		}
		for gpu, s := range faulty.states {
			if s.lost || s.hung || s.mig || s.fabricDown || s.remapFailed || s.remapPending || s.throttle != 0 || s.action != 0 {
				t.Errorf("GPU %d after recovery = %+v, want no faults", gpu, s)
			}
		}
	})
}
