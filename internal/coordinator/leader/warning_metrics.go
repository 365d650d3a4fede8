package leader

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/coordinator/msg"
)

const otherWarnings = "other"

// warningClasses lists the allowed values of the class label. Runners choose the classes, so any other value is
// counted as otherWarnings.
var warningClasses = []string{msg.ClassCorrupt, msg.ClassDisputed, msg.ClassModelChanged, otherWarnings}

// warningMetrics counts the warnings of runners.
type warningMetrics struct{ *prometheus.CounterVec }

func newWarningMetrics() warningMetrics {
	counter := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "gangd_runner_warnings_total", Help: "Problems that runners reported without failing, by class: corrupt, disputed, model_changed or other. The first three mean that a result may be wrong. See the log for details.",
	}, []string{"class"})
	for _, class := range warningClasses {
		counter.WithLabelValues(class) // create the series now, because PromQL's increase() misses the increment that creates one
	}
	return warningMetrics{counter}
}

func (m warningMetrics) record(a msg.WarningMeasured) {
	if !slices.Contains(warningClasses, a.Class) {
		a.Class = otherWarnings
	}
	m.WithLabelValues(a.Class).Inc()
}
