package modelset

import "testing"

func TestSet_PrivateBytesAreNotExactDuringALoadOrAnEviction(t *testing.T) {
	for state, wantExact := range map[state]bool{loading: false, parked: true, active: true, evicting: false} {
		var s Set
		s.models.all = []*model{{state: parked, privateBytes: 8}, {state: state, privateBytes: 2}}
		bytes, exact := s.PrivateBytes()
		if bytes != 10 || exact != wantExact {
			t.Errorf("with a model in state %d: got %d bytes, exact %v; want 10 bytes, exact %v", state, bytes, exact, wantExact)
		}
	}
}
