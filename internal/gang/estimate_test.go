package gang

import (
	"testing"
	"time"
)

func TestLearnEstimate_NeverReplacesTheOwners(t *testing.T) {
	s := Spec{Estimate: time.Hour}
	s.LearnEstimate(time.Minute)
	if s.Estimate != time.Hour || s.LearnedEstimate {
		t.Errorf("got the estimate %s, learned: %t", s.Estimate, s.LearnedEstimate)
	}
}

func TestLearnEstimate_BecomesTheOwnersOnlyByAnUpdate(t *testing.T) {
	var s Spec
	s.LearnEstimate(time.Minute)
	if again := s.Request(); again.Estimate != 0 {
		t.Errorf("a rerun states the learned estimate %s as its own", again.Estimate)
	}
	if moved := (Update{Tier: "background"}).Apply(s); !moved.LearnedEstimate {
		t.Error("a change of tier made the estimate the owner's")
	}
	if confirmed := (Update{Estimate: new(time.Minute)}).Apply(s); confirmed.Estimate != time.Minute || confirmed.LearnedEstimate {
		t.Errorf("got the estimate %s, learned: %t", confirmed.Estimate, confirmed.LearnedEstimate)
	}
}
