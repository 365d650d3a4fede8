package link

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func TestDecode(t *testing.T) {
	a := startAgent(t, "", asLeader(gang.Fence{Epoch: 1, Index: 1}))

	large := bytes.Repeat([]byte("frame"), maxMessageBytes)
	started := make(chan bool)
	ended := make(chan bool)
	node := Node{
		Hello: func() *linkpb.NodeHello {
			return &linkpb.NodeHello{GpuUuids: []string{"GPU-0"}, Host: "n", Decoders: 1000}
		},
		Decode: func(ctx context.Context, job []byte, result io.Writer) error {
			_, err := result.Write(large)
			switch string(job) {
			case "fail":
				return errors.New("\xffno codec")
			case "hang":
				started <- true
				<-ctx.Done()
				ended <- true
			}
			return cmp.Or(err, ctx.Err())
		},
	}
	alive, kill := context.WithCancel(t.Context())
	defer kill()
	go RunNode(alive, clientConfigFor(a.address), 100*time.Millisecond, node)
	await[DriverHello](t, a.recorder, 1)
	if got := a.Decoders(); !slices.Equal(got, []Decoder{{Key: "GPU-0", Name: "n", Slots: MaxDecoders}}) {
		t.Errorf("the decoders are %v", got)
	}
	if got, err := a.Decode(t.Context(), "GPU-0", nil); err != nil || !bytes.Equal(got, large) {
		t.Errorf("got %d of %d bytes: %v", len(got), len(large), err)
	}
	if _, err := a.Decode(t.Context(), "GPU-0", []byte("fail")); err == nil || err.Error() != "no codec" {
		t.Errorf("Decode of a failing job = %v, want the job's error", err)
	}
	wanted, abandon := context.WithCancel(t.Context())
	for _, interrupt := range []func(){abandon, kill} {
		go func() { <-started; interrupt() }()
		if _, err := a.Decode(wanted, "GPU-0", []byte("hang")); err == nil {
			t.Error("an interrupted job has a result")
		}
		<-ended
		wanted = t.Context()
	}
}
