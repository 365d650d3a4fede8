package gang

import "testing"

func TestDropCheckpointsFrom_KeepsTheEarlierCheckpointUnlessReplaced(t *testing.T) {
	for saves := range MaxSaved + 2 {
		var r Record
		r.AddCheckpoint(Saved{Attempt: 1, Step: 10})
		for i := range saves {
			r.AddCheckpoint(Saved{Attempt: 2, Step: 11 + i})
		}
		r.DropCheckpointsFrom(2, 11)
		if s, want := r.NewestCheckpoint(), saves < MaxSaved; (s != nil) != want || want && s.Step != 10 {
			t.Errorf("after %d discarded checkpoints the gang resumes from %+v; want step 10 kept: %t", saves, s, want)
		}
	}
}
