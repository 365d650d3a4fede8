package gang

import (
	"slices"
	"strings"
	"testing"
)

func TestAddKeeperOutput_WarnsBeyondTheLimit(t *testing.T) {
	var r Record
	for member := MaxOutputs + 5; member >= 0; member-- {
		r.AddKeeperOutput(Output{Member: member, Warning: strings.Repeat("x", 500)})
	}
	last := r.Outputs[len(r.Outputs)-1]
	if last.Member != MaxOutputs-1 || !last.Incomplete || !strings.Contains(last.Warning, "later members") || len(Encode(r)) > MaxBatchBytes/4 {
		t.Errorf("the record has %d bytes and its last output is %+v; want a small record, and a warning about later members", len(Encode(r)), last)
	}
}

func TestAddPartial_KeepsResultsThroughManyAttempts(t *testing.T) {
	var r Record
	result := PartialMember{OutputPart: OutputPart{Attempt: 1, Key: "model"}}
	r.AddPartial(result)
	for report := range 4 * MaxOutputs {
		r.AddPartial(PartialMember{OutputPart: OutputPart{Attempt: 1 + report/2}, Ended: int64(report)}) // each attempt is reported twice
	}
	if attempts := r.PartialAttempts(); len(attempts) != MaxOutputs || attempts[0] != 2*MaxOutputs || !slices.Contains(r.Partial, result) {
		t.Errorf("PartialAttempts() = %v, want MaxOutputs attempts, including the newest and the one with a result", attempts)
	}
}
