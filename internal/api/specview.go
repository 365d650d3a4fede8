package api

import (
	"encoding/json"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// specView converts a specification to its API type by copying the fields that have the same JSON name.
// client.Spec is therefore the list of what is published: a stored field that it lacks is dropped.
func specView(s gang.Spec) client.Spec {
	// Params can be large, and encoding would escape their HTML characters, so they bypass the conversion.
	out := client.Spec{Params: s.Params}
	s.Params = nil
	if err := json.Unmarshal(gang.Encode(s.WithoutSecrets()), &out); err != nil {
		// This cannot happen: TestViews_MapEveryField checks that the types of the shared fields agree.
		panic(fmt.Sprintf("convert a specification to its API type: %v", err))
	}
	out.Reuse = string(s.ReuseScope())
	if out.Overrides != nil {
		out.Overrides.SecretNames = s.SecretNames()
	}
	return out
}
