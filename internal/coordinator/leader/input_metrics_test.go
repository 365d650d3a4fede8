package leader

import (
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
)

func TestMetrics_InputLabelHasNoPackageName(t *testing.T) {
	m := NewMetrics()
	m.recordStep([]msg.Input{msg.Tick{}}, 0)
	if !m.inputs.DeleteLabelValues("Tick") {
		t.Error(`gangd_inputs_total has no series with input="Tick"`)
	}
}
