package command

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
)

// imageNoticeDelay is how long a submission with an image may take before the user is told why.
const imageNoticeDelay = 3 * time.Second

// awaitImages repeats a submission while the leader converts one of its images. specs may be nil.
func (t *terminal) awaitImages(ctx context.Context, specs []gang.Spec, submit func() (client.Gangs, error)) (client.Gangs, error) {
	type answer struct {
		accepted client.Gangs
		err      error
	}
	answered, converting := make(chan answer), make(chan time.Time, 1)
	go func() {
		for deadline := time.Now().Add(pullTimeout); ; {
			accepted, err := submit()
			if client.ErrorCode(err) != client.CodeConverting || time.Now().After(deadline) || retry.Sleep(ctx, modelPollInterval) != nil {
				answered <- answer{accepted, err}
				return
			}
			select {
			case converting <- time.Now():
			default:
			}
		}
	}()
	var notice <-chan time.Time = converting
	if slices.ContainsFunc(specs, func(s gang.Spec) bool { return s.Overrides != nil && s.Overrides.Image != "" }) {
		notice = time.After(imageNoticeDelay)
	}
	for {
		select {
		case a := <-answered:
			return a.accepted, a.err
		case <-notice:
			fmt.Fprintln(t.err, "Waiting for the image to be pulled and converted. The first use can take several minutes.")
			notice = nil
		}
	}
}
