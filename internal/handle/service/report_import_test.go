package service

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

func TestReport_ImageProgressAndWarning(t *testing.T) {
	importing := &client.Error{ErrorDetail: client.ErrorDetail{Code: client.CodeConverting, Message: "1 GiB of 3 GiB", Import: new(client.ImageImport)}}
	if r := reportError(importing); r.Done || !strings.Contains(r.Message, "1 GiB of 3 GiB") {
		t.Errorf("during an import, the report is %+v, want the progress and not Done", r)
	}
	if r := describe(client.Gang{Spec: &client.Spec{ImageWarning: "out of date"}}); !strings.Contains(r.Message, "out of date") {
		t.Errorf("with a stored image, the report is %+v, want the image warning", r)
	}
}
