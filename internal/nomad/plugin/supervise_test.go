package plugin

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func TestSupervise_BacksOffExponentially(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		started := time.Now()
		var seconds []int
		err := streamSupervisor{hclog.NewNullLogger(), defaultBackoff}.supervise(ctx, "fingerprint", func(ctx context.Context) error {
			seconds = append(seconds, int(time.Since(started)/time.Second))
			switch len(seconds) {
			case 8:
				<-time.After(time.Minute) // a long run resets the backoff
			case 10:
				cancel()
			}
			return errors.New("ended")
		})
		if want := []int{0, 1, 3, 7, 15, 31, 61, 91, 152, 154}; !slices.Equal(seconds, want) {
			t.Errorf("called at %v s, want %v", seconds, want)
		}
		if err == nil {
			t.Error("supervise returned nil, want an error: Nomad treats a clean end of the stream as intentional")
		}
	})
}

func TestSender_DropsMessagesAfterClose(t *testing.T) {
	var sent []int32
	failing := errors.New("transport is closing")
	out := &sender[*wrapperspb.Int32Value]{send: func(message *wrapperspb.Int32Value) error {
		if message.GetValue() < 0 {
			return failing
		}
		sent = append(sent, message.GetValue())
		return nil
	}}
	for _, value := range []int32{1, 1, 2} {
		out.sendIfChanged(wrapperspb.Int32(value))
	}
	out.sendAlways(wrapperspb.Int32(2))
	out.close()
	out.sendAlways(wrapperspb.Int32(3))
	if want := []int32{1, 2, 2}; !slices.Equal(sent, want) {
		t.Errorf("sent %v, want %v", sent, want)
	}
	broken := &sender[*wrapperspb.Int32Value]{send: out.send}
	broken.sendAlways(wrapperspb.Int32(-1))
	broken.sendAlways(wrapperspb.Int32(4))
	if len(sent) != 3 {
		t.Errorf("sent %v on a broken stream", sent)
	}
}
