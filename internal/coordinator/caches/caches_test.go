package caches

import (
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/weights"
)

func TestMeasureDownloads_CountsBytesAndFaultsOnce(t *testing.T) {
	var previous weights.Report
	var got []msg.Action
	corrupt := weights.Fault{Code: weights.SourceCorrupt}
	for _, c := range []weights.Copy{
		{Assignment: 1, Source: "peer", Received: 100}, // these bytes were counted by an earlier leader
		{Assignment: 1, Source: "peer", Received: 130, Fault: corrupt},
		{Assignment: 1, Source: "peer", Received: 130, Fault: corrupt},
		{Assignment: 2, Source: weights.Origin, Received: 200},
		{State: weights.Ready},
	} {
		report := weights.Report{Secret: "s", Copies: []weights.Copy{c}}
		got = append(got, measureDownloads(previous, report)...)
		previous = report
	}
	if want := []msg.Action{msg.DownloadMeasured{Bytes: 30, Fault: corrupt.Code}, msg.DownloadMeasured{Bytes: 70, FromOrigin: true}}; !slices.Equal(got, want) {
		t.Errorf("measurements = %+v, want 30 bytes with a fault, and then 70 bytes from the origin", got)
	}
}
