package machine

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/machine/modelset"
)

// sharingRefusal returns why a lane that was opened for one run cannot accept another, or "".
func sharingRefusal(openedFor, run *linkpb.Run) string {
	switch {
	case openedFor.GetRunAs() != run.GetRunAs():
		return "the lane runs as another user than the gang"
	case !overridesFit(openedFor, run):
		return "a gang with overrides cannot share a lane"
	}
	return ""
}

// overridesFit reports whether two runs may share a lane: either neither has overrides, or both belong to one gang.
// Overrides apply to a whole lane, which then serves no other gang until it is reset.
func overridesFit(openedFor, run *linkpb.Run) bool {
	if !bytes.Equal(openedFor.GetOverrides(), run.GetOverrides()) {
		return false
	}
	return len(run.GetOverrides()) == 0 || openedFor.GetGang() == run.GetGang()
}

// fitsAfterReset reports whether a lane that was reset after one gang can be prepared for the next.
func fitsAfterReset(before, next *linkpb.Run) bool {
	profile := profileOf(next)
	sameProfile := profile != "" && profile == profileOf(before)
	sameUser := before.GetTenant() == next.GetTenant() && before.GetRunAs() == next.GetRunAs()
	return sameProfile && sameUser && samePins(before, next)
}

func profileOf(run *linkpb.Run) gang.Profile {
	var o gang.Overrides
	if json.Unmarshal(run.GetOverrides(), &o) != nil {
		return ""
	}
	return o.Profile()
}

func samePins(a, b *linkpb.Run) bool {
	return slices.EqualFunc(a.GetPins(), b.GetPins(), func(a, b *linkpb.Pin) bool { return a.GetDigest() == b.GetDigest() })
}

func sameImage(a, b *linkpb.Run) bool {
	return pinDigest(a.GetPins(), gang.PinImage) == pinDigest(b.GetPins(), gang.PinImage)
}

func keyOf(ref string, pins []*linkpb.Pin) modelset.Key {
	return modelset.Key{Ref: ref, Version: pinDigest(pins, gang.PinModel)}
}

func modelOf(run *linkpb.Run) modelset.Key { return keyOf(run.GetModel(), run.GetPins()) }

func pinDigest(pins []*linkpb.Pin, kind gang.PinKind) string {
	for _, pin := range pins {
		if gang.PinKind(pin.GetKind()) == kind {
			return pin.GetDigest()
		}
	}
	return ""
}
