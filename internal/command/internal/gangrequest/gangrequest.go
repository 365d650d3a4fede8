// Package gangrequest turns a gang that the CLI has generated, from options or from a Nomad job, into an API request.
//
// It has no code for individual attributes. The attribute table in package attrs validates them, and the JSON tags
// of client.GangRequest map them to fields.
package gangrequest

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config"
)

// New validates a JSON object of gang attributes as the agent would, and returns it as a request. Local paths must
// already be replaced by upload IDs. Use config.FieldErrors to list a validation error by attribute.
func New(attributes []byte) (client.GangRequest, error) {
	if _, err := config.ParseGangsJSON("request", attributes); err != nil {
		return client.GangRequest{}, err
	}
	var decoded struct {
		client.GangRequest
		// Include is empty in a valid gang, and is not part of a request.
		Include []string `json:"include"`
	}
	decoder := json.NewDecoder(bytes.NewReader(attributes))
	decoder.UseNumber()
	decoder.DisallowUnknownFields() // never drop an attribute that GangRequest lacks
	if err := decoder.Decode(&decoded); err != nil {
		return client.GangRequest{}, fmt.Errorf("build the request: %w", err)
	}
	return decoded.GangRequest, nil
}
