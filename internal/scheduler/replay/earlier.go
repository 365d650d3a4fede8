package replay

import (
	"encoding/json"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/scheduler"
)

// decoder reads one JSON value.
type decoder func(text []byte, into any) error

// decoderFor returns the decoder for the recordings of a revision. Recordings of earlier revisions may have fields
// that have since been removed, so their decoder ignores unknown fields.
func decoderFor(revision int) decoder {
	if revision < Revision {
		return json.Unmarshal
	}
	return decodeStrict
}

// decodeHead reads the first line of a file.
func decodeHead(text []byte) (Head, error) {
	var peek struct {
		Format   int `json:"gangd_record"`
		Revision int `json:"rules_revision"`
	}
	var h Head
	if json.Unmarshal(text, &peek) != nil || peek.Format != Format {
		err := decodeStrict(text, &h) // The strict decoder gives a more precise error.
		return h, err
	}
	if peek.Revision < 0 {
		return h, fmt.Errorf("invalid rules revision %d", peek.Revision)
	}
	decode := decoderFor(peek.Revision)
	if err := decode(text, &h); err != nil {
		return h, err
	}
	if h.Revision < 2 {
		err := inheritWaitCodes(text, h.Snapshot.Waiting)
		return h, err
	}
	return h, nil
}

// inheritWaitCodes fills in the wait codes of the pending gangs in a head of revision 0 or 1. Those revisions store
// one wait code for each "pile", the gangs of one tier and shape, and mark the gangs that have their own code.
func inheritWaitCodes(head []byte, waiting []scheduler.WaiterState) error {
	var stored struct {
		Snapshot struct {
			Tiers []struct {
				Name  string
				Piles []struct {
					Shape int
					Code  client.WaitCode
				}
			}
			Waiting []struct{ Own bool }
		}
	}
	if err := json.Unmarshal(head, &stored); err != nil {
		return err
	}
	type pile struct {
		tier  string
		shape int
	}
	codes := make(map[pile]client.WaitCode)
	for _, tier := range stored.Snapshot.Tiers {
		for _, p := range tier.Piles {
			codes[pile{tier.Name, p.Shape}] = p.Code
		}
	}
	for i, w := range waiting {
		if !stored.Snapshot.Waiting[i].Own && w.Gang.Spec != nil {
			waiting[i].Code = codes[pile{w.Gang.Spec.Tier, w.Shape}]
		}
	}
	return nil
}
