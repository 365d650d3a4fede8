package api

import (
	"encoding/json"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestSpecView_KeepsTheTextOfParams(t *testing.T) {
	const params = `{"prompt":"a<b & c","seed":18446744073709551615}`
	if got := specView(gang.Spec{Params: json.RawMessage(params)}).Params; string(got) != params {
		t.Errorf("the API serves the params as %s, want %s", got, params)
	}
}
